/** The timeout of a test or a setup that needs seconds of CPU time, and so takes minutes on an overloaded machine. */
export const CPU_BOUND_TIMEOUT_MS = 600_000;
