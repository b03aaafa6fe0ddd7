-- Accounts that are being moved from one shard to another. On the old shard, the rows of an account
-- stay unchanged until it has left. On the new one, the ids and names of its mailboxes are masked
-- until then, so that no request finds them.

-- +goose Up
CREATE TABLE departures (
    account bytea   PRIMARY KEY, -- accounts.id
    token   bytea   NOT NULL,    -- of the process that moves it
    shard   text    NOT NULL,    -- the new shard
    gone    boolean NOT NULL DEFAULT false -- the account has left: only the new shard has it
);

CREATE TABLE arrivals (
    account bigint PRIMARY KEY,     -- accounts.account
    id      bytea  NOT NULL UNIQUE, -- accounts.id after the move
    token   bytea  NOT NULL,        -- of the process that moves it
    shard   text   NOT NULL,        -- the old shard
    owner   jsonb                   -- the rows of users and names; NULL: the rest of the copy is incomplete
);

-- The mailboxes of arriving accounts on the old shard and on this one, and the progress of each
-- copy.
CREATE TABLE arriving_boxes (
    account bigint NOT NULL,
    source  bigint NOT NULL, -- mailboxes.box on the old shard
    box     bigint NOT NULL, -- mailboxes.box on this shard
    id      bytea,           -- mailboxes.id after the move; NULL: the mailbox was deleted, but bodies have its number
    name    text,            -- mailboxes.name after the move
    modseq  bigint NOT NULL DEFAULT 0, -- of the messages up to uid, all changes up to this modseq are copied
    uid     bigint NOT NULL DEFAULT 0,
    logged  bigint NOT NULL DEFAULT 0, -- the expunge log is copied up to this modseq
    PRIMARY KEY (account, source)
);
