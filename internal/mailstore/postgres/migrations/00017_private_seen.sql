-- In some shared mailboxes, each guest has a private \Seen
-- (docs/internals/design/stores.md#private-seen-flags). Nodes of an earlier version ignore it, and
-- show guests the \Seen of the owner.

-- +goose Up
ALTER TABLE mailboxes ADD COLUMN private_seen boolean NOT NULL DEFAULT false;

-- The rows of guests, who do not own the mailbox. Messages without a row are unseen.
CREATE TABLE seen (
    guest  bytea   NOT NULL, -- accounts.id, perhaps in another database
    box    bigint  NOT NULL, -- mailboxes.box
    uid    bigint  NOT NULL,
    seen   boolean NOT NULL,
    modseq bigint  NOT NULL, -- of the last change
    PRIMARY KEY (guest, box, uid)
);
CREATE INDEX seen_by_uid ON seen (box, uid);
CREATE INDEX seen_by_modseq ON seen (box, modseq);
