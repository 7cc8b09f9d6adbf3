import { isPromise } from '../util/isPromise';

/** Calls each recipient, ignoring those that throw or reject, and returns the results of the others. */
export function callEach<Recipient, Result>(
    recipients: readonly Recipient[],
    call: (recipient: Recipient) => Result,
): Result[] {
    const results: Result[] = [];
    for (const recipient of recipients) {
        try {
            const result = call(recipient);
            if (isPromise(result)) result.catch(() => undefined);
            results.push(result);
        } catch {
            // There is nowhere left to report a failure of the telemetry itself.
        }
    }
    return results;
}
