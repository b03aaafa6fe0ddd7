-- Who has deleted a whole mailbox.

-- +goose Up
ALTER TABLE kept ADD COLUMN deleted_by text; -- mailstore.Actor; NULL: unknown, or the mailbox exists
