-- Invisible messages: the copies of a large COPY or MOVE until it is complete, and messages that
-- maintenance still has to remove. After a start of the program all of them are to be removed.

-- +goose Up
CREATE TABLE hidden (
    box  INTEGER PRIMARY KEY,
    uids BLOB NOT NULL -- as in expunged
) STRICT;

-- Keywords count for the storage quota since this schema.
UPDATE accounts SET storage = storage + (SELECT coalesce(sum(length(CAST(k.name AS BLOB))), 0)
    FROM mailboxes m JOIN keywords k ON k.box = m.box WHERE m.account = accounts.account);
