-- Small values of accounts here or on upstreams: positions of watches, and devices. With several
-- databases, only the first one has rows.

-- +goose Up
CREATE TABLE entries (
    kind    text COLLATE "C" NOT NULL,
    account bytea            NOT NULL,
    name    text COLLATE "C" NOT NULL,
    value   bytea, -- NULL only within a transaction
    PRIMARY KEY (kind, account, name)
) WITH (fillfactor = 80);
