CREATE TABLE orders (
    id text PRIMARY KEY,
    items text[] NOT NULL DEFAULT '{}',
    -- The token of the last lock holder that has read the order. Only that holder may write it.
    fencing_token bigint NOT NULL DEFAULT 0
);

CREATE TABLE completed_runs (job text, period timestamptz, PRIMARY KEY (job, period));
