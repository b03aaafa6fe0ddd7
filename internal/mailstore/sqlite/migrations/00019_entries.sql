-- Small values of accounts here or on upstreams: positions of watches, and devices.

-- +goose Up
CREATE TABLE entries (
    kind    TEXT NOT NULL,
    account BLOB NOT NULL,
    name    TEXT NOT NULL,
    value   BLOB, -- NULL only within a transaction
    PRIMARY KEY (kind, account, name)
) STRICT, WITHOUT ROWID;
