-- Shortcuts for large mailboxes (docs/internals/design/postgresql.md#batches-and-shortcuts). Nodes
-- of an earlier version ignore them.

-- +goose NO TRANSACTION
-- +goose Up

-- The date in the header, for SORT: Unix seconds. NULL: only bodies.structure has it.
ALTER TABLE messages ADD COLUMN IF NOT EXISTS sent bigint;

-- The UIDs that a mailbox had at one ModSeq. The expunge log and the messages from uidnext on have all
-- later changes. So a row is of use unless its modseq is below mailboxes.floor.
CREATE TABLE IF NOT EXISTS uid_sets (
    mailbox bytea  PRIMARY KEY, -- mailboxes.id
    modseq  bigint NOT NULL,
    uidnext bigint NOT NULL,
    uids    bytea  NOT NULL -- uidset.Decode
);

-- No message up to this UID has a later INTERNALDATE. This stays true, because dates never change and
-- new messages get higher UIDs.
CREATE TABLE IF NOT EXISTS uid_dates (
    mailbox bytea  NOT NULL, -- mailboxes.id
    uid     bigint NOT NULL,
    latest  bigint NOT NULL, -- Unix seconds
    PRIMARY KEY (mailbox, uid)
);

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION starling_remove_uids() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM uid_sets WHERE mailbox = substr(OLD.id, 1, 16); -- the IDs of a removed account are longer
    DELETE FROM uid_dates WHERE mailbox = substr(OLD.id, 1, 16);
    RETURN NULL;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS mailboxes_uids ON mailboxes;
CREATE TRIGGER mailboxes_uids AFTER DELETE ON mailboxes FOR EACH ROW EXECUTE FUNCTION starling_remove_uids();

-- The messages without \Seen, and the messages with \Flagged or \Deleted.
DROP INDEX CONCURRENTLY IF EXISTS messages_unseen;
CREATE INDEX CONCURRENTLY messages_unseen ON messages (account, box, uid) WHERE flags & 1 = 0;
DROP INDEX CONCURRENTLY IF EXISTS messages_marked;
CREATE INDEX CONCURRENTLY messages_marked ON messages (account, box, uid) WHERE flags & 12 <> 0;
