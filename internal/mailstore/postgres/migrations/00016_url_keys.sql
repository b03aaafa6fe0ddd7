-- The keys with which a user authorizes URLs (RFC 4467). The column moves with its account to
-- another database.

-- +goose Up
ALTER TABLE accounts ADD COLUMN url_keys bytea; -- NULL: none
