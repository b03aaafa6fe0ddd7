-- App passwords, and removed accounts that can be restored.

-- +goose Up
ALTER TABLE users ADD COLUMN app_passwords TEXT NOT NULL DEFAULT ''; -- semantics.FormatAppPasswords

-- The accounts keep their rows in all other tables except users and names. An additional byte in
-- accounts.id and mailboxes.id hides them from all requests.
CREATE TABLE removed_accounts (
    account INTEGER PRIMARY KEY,
    at      INTEGER NOT NULL, -- Unix seconds of the removal
    owner   TEXT    NOT NULL  -- semantics.Owner
) STRICT;
