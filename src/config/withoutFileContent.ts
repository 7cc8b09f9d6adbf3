/**
 * Removes the file's content from the message of an error of the toolkit's configuration reader.
 *
 * An error of the template or of YAML can quote the file, which may contain a password, so this keeps only the error's
 * reason and position. A template's error can quote several lines before its position. A YAML error has its position at
 * the end of its first line, and even that line can quote a value that starts with `*` or `!`. js-yaml 4 puts a quote,
 * a colon or `!<` before each such value, so the leading words of the reason are safe to keep.
 */
export function withoutFileContent(message: string): string {
    const [summary = ''] = message
        .replace(/(UNEXPECTED_\w+): .*?( at line \d+ and column \d+)?$/s, 'invalid template ($1)$2')
        .split('\n');
    return summary.replace(/YAMLException:((?: [A-Za-z;-]+)*).*?( \(\d+:\d+\))?$/s, 'invalid YAML:$1$2');
}
