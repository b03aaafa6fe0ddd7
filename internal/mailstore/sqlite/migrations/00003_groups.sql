-- Durable groups. Their leases are in memory, as one process has the store.

-- +goose Up
CREATE TABLE feed_groups (
    name    TEXT    PRIMARY KEY,
    fence   INTEGER NOT NULL, -- of the last lease
    paused  INTEGER NOT NULL,
    rebuild INTEGER NOT NULL,
    line    INTEGER NOT NULL, -- store.line when the cursor was recorded
    seq     INTEGER NOT NULL, -- the cursor: the last handled row of the feed
    at      INTEGER NOT NULL  -- and its time
) STRICT, WITHOUT ROWID;

CREATE TABLE dead_letters (
    id         INTEGER PRIMARY KEY AUTOINCREMENT,
    feed_group TEXT    NOT NULL,
    at         INTEGER NOT NULL, -- of the last attempt: Unix microseconds
    attempts   INTEGER NOT NULL,
    error      TEXT    NOT NULL, -- of the last attempt
    due        INTEGER NOT NULL, -- it is to be handled again
    seq        INTEGER NOT NULL, -- of the event's row in the feed
    happened   INTEGER NOT NULL, -- and its time
    event      BLOB    NOT NULL
) STRICT;
CREATE INDEX dead_letters_by_group ON dead_letters (feed_group, due);
