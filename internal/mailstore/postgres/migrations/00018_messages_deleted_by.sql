-- Who has deleted a message. Nodes of an earlier version do not record it.

-- +goose Up
ALTER TABLE messages ADD COLUMN deleted_by text; -- mailstore.Actor; NULL: unknown, or not deleted alone
