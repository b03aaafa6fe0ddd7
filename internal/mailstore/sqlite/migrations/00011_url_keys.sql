-- The keys with which a user authorizes URLs (RFC 4467).

-- +goose Up
ALTER TABLE accounts ADD COLUMN url_keys BLOB; -- NULL: none
