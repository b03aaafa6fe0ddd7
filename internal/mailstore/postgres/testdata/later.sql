-- A schema change that a later version may make while nodes of this one work on the database
-- (docs/internals/design/postgresql.md#schema-changes): it adds a column to every table, one table
-- at a time, and an index.

-- +goose NO TRANSACTION
-- +goose Up
ALTER TABLE accounts ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE arrivals ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE arriving_boxes ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE bodies ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE compatibility ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE dead_accounts ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE dead_blobs ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE dead_boxes ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE dead_letters ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE departures ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE directory ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE directory_names ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE expunged ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE feed ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE feed_groups ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE feed_parts ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE index_blocks ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE index_parts ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE indexes ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE mailboxes ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE messages ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE names ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE quota_sums ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE shared ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE store ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE subscriptions ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE threads ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';
ALTER TABLE users ADD COLUMN IF NOT EXISTS later text NOT NULL DEFAULT 'later';

-- An interrupted CREATE INDEX CONCURRENTLY leaves an index that is never used.
DROP INDEX CONCURRENTLY IF EXISTS messages_later;
CREATE INDEX CONCURRENTLY messages_later ON messages (account, received);
