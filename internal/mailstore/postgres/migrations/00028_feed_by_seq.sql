-- Lets a reader of the feed continue after its last row. Nodes of an earlier version ignore the index,
-- but the partitions that they create get it.
--
-- This statement reads no rows. PostgreSQL cannot build the index of a partitioned table concurrently,
-- so indexFeed builds it for each existing partition.

-- +goose Up
CREATE INDEX IF NOT EXISTS feed_by_seq ON ONLY feed (seq);
