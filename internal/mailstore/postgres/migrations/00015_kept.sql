-- Kept messages: deleted messages that can still be restored. They stay in the table messages,
-- under a number that no mailbox has. Nodes of an earlier version do not keep messages.

-- +goose Up
CREATE TABLE kept (
    account  bigint NOT NULL,
    box      bigint NOT NULL, -- messages.box: the number of a deleted mailbox; for messages expunged from a mailbox, its negative number
    id       bytea  NOT NULL UNIQUE,
    name     text   COLLATE "C", -- of the mailbox when it was deleted; NULL: the mailbox exists
    deleted  bigint NOT NULL, -- Unix seconds: when the mailbox was deleted; 0: messages.saved has the time of each expunge
    since    bigint NOT NULL, -- Unix seconds: no message was deleted earlier; 0: the account has kept more than its quota allows
    messages bigint NOT NULL,
    size     bigint NOT NULL,
    PRIMARY KEY (account, box)
) WITH (fillfactor = 50);
CREATE INDEX kept_by_time ON kept (since);
