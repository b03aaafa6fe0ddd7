-- Finds the rights and the groups of one account.

-- +goose Up
CREATE INDEX grants_by_owner ON grants (owner);
CREATE INDEX grants_by_user ON grants (user);
CREATE INDEX user_groups_by_user ON user_groups (user);
