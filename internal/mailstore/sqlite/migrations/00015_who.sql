-- Who has deleted a message or a mailbox, and the last login of each user.

-- +goose Up
ALTER TABLE messages ADD COLUMN deleted_by TEXT; -- mailstore.Actor; NULL: unknown, or not deleted alone
ALTER TABLE kept ADD COLUMN deleted_by TEXT;     -- the same for a whole mailbox
ALTER TABLE users ADD COLUMN last_login TEXT NOT NULL DEFAULT ''; -- semantics.FormatLastLogin
