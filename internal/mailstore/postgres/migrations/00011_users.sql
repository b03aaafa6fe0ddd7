-- App passwords, and removed accounts that can be restored.

-- +goose Up
ALTER TABLE users ADD COLUMN app_passwords text; -- semantics.FormatAppPasswords

-- The accounts keep their rows in all other tables except users and names. An additional byte in
-- accounts.id and mailboxes.id hides them from all requests.
CREATE TABLE removed_accounts (
    account bigint PRIMARY KEY,
    at      timestamptz NOT NULL DEFAULT clock_timestamp(),
    owner   text        NOT NULL -- semantics.Owner
);
