-- Gives the tables of users, rights and removed accounts the same columns as in PostgreSQL, so that
-- package records has one set of statements for both.

-- +goose Up
ALTER TABLE names RENAME COLUMN user TO username;
ALTER TABLE grants RENAME COLUMN user TO member;
ALTER TABLE user_groups RENAME COLUMN user TO member;
ALTER TABLE dead_boxes ADD COLUMN account INTEGER NOT NULL DEFAULT 0;
UPDATE removed_accounts SET at = at * 1000000; -- Unix microseconds

-- +goose StatementBegin
CREATE TRIGGER annotations_of_account AFTER DELETE ON accounts BEGIN
    DELETE FROM annotations WHERE account = OLD.account;
END;
-- +goose StatementEnd
