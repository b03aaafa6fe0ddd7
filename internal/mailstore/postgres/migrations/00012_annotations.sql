-- Annotations of accounts and their mailboxes (RFC 5464). The column moves with its account to
-- another database.

-- +goose Up
ALTER TABLE accounts ADD COLUMN annotations text; -- semantics.FormatAnnotations
