-- The browsers in which a user has logged in to the console.

-- +goose Up
ALTER TABLE users ADD COLUMN console_logins text; -- semantics.FormatConsoleLogins
