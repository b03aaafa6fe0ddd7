-- Bundles: the small data of many consecutive messages in one row
-- (docs/internals/design/sqlite.md#bundles). The bundles of a box have all its messages up to their
-- highest UID. For these messages, the columns flags, keywords and modseq of the table messages are
-- out of date.

-- +goose Up
CREATE TABLE bundles (
    box    INTEGER NOT NULL,
    last   INTEGER NOT NULL, -- the highest UID
    modseq INTEGER NOT NULL, -- the highest one
    some   INTEGER NOT NULL, -- system flags that at least one message has
    every  INTEGER NOT NULL, -- and that all messages have
    oldest INTEGER NOT NULL, -- INTERNALDATE: Unix seconds
    newest INTEGER NOT NULL,
    least  INTEGER NOT NULL, -- lower modseqs in data count as this one
    data   BLOB    NOT NULL
) STRICT;
CREATE INDEX bundles_by_uid ON bundles (box, last, modseq, some, every, oldest, newest);

-- Boxes whose messages maintenance still has to bundle.
CREATE TABLE unbundled (box INTEGER PRIMARY KEY) STRICT;
INSERT INTO unbundled SELECT box FROM mailboxes WHERE messages >= 128;

-- Bundles find the changes of a mailbox. Only expunged messages are still needed in this order.
DROP INDEX messages_by_modseq;
CREATE INDEX messages_by_expunge ON messages (box, modseq) WHERE box < 0;
