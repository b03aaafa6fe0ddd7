-- Finds the rights and the groups of one account.

-- +goose NO TRANSACTION
-- +goose Up
DROP INDEX CONCURRENTLY IF EXISTS grants_by_owner;
CREATE INDEX CONCURRENTLY grants_by_owner ON grants (owner);
DROP INDEX CONCURRENTLY IF EXISTS grants_by_member;
CREATE INDEX CONCURRENTLY grants_by_member ON grants (member);
DROP INDEX CONCURRENTLY IF EXISTS user_groups_by_member;
CREATE INDEX CONCURRENTLY user_groups_by_member ON user_groups (member);
