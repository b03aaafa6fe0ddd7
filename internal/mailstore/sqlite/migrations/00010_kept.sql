-- Kept messages: deleted messages that can still be restored. They stay in the table messages,
-- under a number that no mailbox has.

-- +goose Up
CREATE TABLE kept (
    box      INTEGER PRIMARY KEY, -- messages.box: the number of a deleted mailbox; for messages expunged from a mailbox, its negative number
    id       BLOB    NOT NULL UNIQUE,
    account  INTEGER NOT NULL,
    name     TEXT,             -- of the mailbox when it was deleted; NULL: the mailbox exists
    deleted  INTEGER NOT NULL, -- Unix seconds: when the mailbox was deleted; 0: messages.saved has the time of each expunge
    since    INTEGER NOT NULL, -- Unix seconds: no message was deleted earlier; 0: the account has kept more than its quota allows
    messages INTEGER NOT NULL,
    size     INTEGER NOT NULL
) STRICT;
CREATE INDEX kept_by_account ON kept (account);
CREATE INDEX kept_by_time ON kept (since);
