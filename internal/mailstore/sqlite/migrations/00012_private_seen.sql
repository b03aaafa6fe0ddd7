-- In some shared mailboxes, each guest has a private \Seen
-- (docs/internals/design/stores.md#private-seen-flags).

-- +goose Up
ALTER TABLE mailboxes ADD COLUMN private_seen INTEGER NOT NULL DEFAULT 0;

-- The rows of guests, who do not own the mailbox. Messages without a row are unseen.
CREATE TABLE seen (
    guest  BLOB    NOT NULL, -- accounts.id
    box    INTEGER NOT NULL,
    uid    INTEGER NOT NULL,
    seen   INTEGER NOT NULL,
    modseq INTEGER NOT NULL, -- of the last change
    PRIMARY KEY (guest, box, uid)
) STRICT, WITHOUT ROWID;
CREATE INDEX seen_by_uid ON seen (box, uid);
CREATE INDEX seen_by_modseq ON seen (box, modseq);
