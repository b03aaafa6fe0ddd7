-- Small files that all nodes share, such as the certificate for clients.

-- +goose Up
CREATE TABLE shared_files (
    name    text        PRIMARY KEY,
    content bytea       NOT NULL,
    holder  text        NOT NULL, -- the latest node that has changed the file
    until   timestamptz NOT NULL  -- until then only the holder may change the file
);
