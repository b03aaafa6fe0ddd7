-- Annotations of accounts and their mailboxes (RFC 5464).

-- +goose Up
CREATE TABLE annotations (
    account INTEGER PRIMARY KEY,
    list    TEXT    NOT NULL -- semantics.FormatAnnotations
) STRICT;
