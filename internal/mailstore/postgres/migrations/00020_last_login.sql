-- +goose Up
ALTER TABLE users ADD COLUMN last_login text COLLATE "C"; -- semantics.FormatLastLogin
