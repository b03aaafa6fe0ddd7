-- The first schema. Keys begin with the account: no transaction changes several accounts, and an
-- account can be moved as a whole. Numbers (account, box, body) are internal and never reused;
-- other nodes and clients see only the 16-byte ids.
--
-- Locks are taken in this order: rows of mailboxes by id, then the row of the account. Only a
-- transaction that has locked an account's row changes its usage, its names, its threads and the
-- owners of its bodies.

-- +goose Up
CREATE TABLE store (
    one        integer PRIMARY KEY CHECK (one = 1),
    system     bytea   NOT NULL,            -- random ID of this store
    line       bigint  NOT NULL,            -- Change.Line
    feed_floor xid8    NOT NULL DEFAULT '0', -- the highest transaction with a row that was removed from the feed
    orphans_at timestamptz NOT NULL DEFAULT clock_timestamp() -- time of the last search for blobs without a message
);

CREATE TABLE accounts (
    account        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id             bytea  NOT NULL UNIQUE,
    uidvalidity    bigint NOT NULL DEFAULT 0, -- the last one given out
    storage        bigint NOT NULL DEFAULT 0, -- usage: bytes
    messages       bigint NOT NULL DEFAULT 0, -- usage: messages
    storage_limit  bigint,                    -- NULL: the default limits hold
    messages_limit bigint
) WITH (fillfactor = 50);

CREATE TABLE users (
    name     text COLLATE "C" PRIMARY KEY,
    account  bigint  NOT NULL UNIQUE,
    password text    NOT NULL,
    disabled boolean NOT NULL,
    admin    boolean NOT NULL,
    created  bigint  NOT NULL -- Unix seconds
);

-- User names and aliases share one namespace.
CREATE TABLE names (
    name     text COLLATE "C" PRIMARY KEY,
    username text COLLATE "C" NOT NULL
);
CREATE INDEX names_by_user ON names (username);

CREATE TABLE mailboxes (
    account      bigint NOT NULL,
    box          bigint GENERATED ALWAYS AS IDENTITY CHECK (box < 2147483648),
    id           bytea  NOT NULL UNIQUE,
    name         text COLLATE "C" NOT NULL,
    use          text   NOT NULL, -- special uses, separated by spaces
    uidvalidity  bigint NOT NULL,
    uidnext      bigint NOT NULL DEFAULT 1,
    modseq       bigint NOT NULL DEFAULT 1,
    floor        bigint NOT NULL DEFAULT 0, -- the expunge log is complete after this modseq
    recent_from  bigint NOT NULL DEFAULT 1,
    messages     bigint NOT NULL DEFAULT 0,
    unseen       bigint NOT NULL DEFAULT 0,
    deleted      bigint NOT NULL DEFAULT 0,
    size         bigint NOT NULL DEFAULT 0,
    deleted_size bigint NOT NULL DEFAULT 0,
    keywords     text[] NOT NULL DEFAULT '{}', -- in the order of first use
    PRIMARY KEY (account, box),
    UNIQUE (account, name)
) WITH (fillfactor = 50);

CREATE TABLE subscriptions (
    account bigint NOT NULL,
    name    text COLLATE "C" NOT NULL,
    PRIMARY KEY (account, name)
);

-- The changeable data of messages, in small rows: a page of flags reads no other table.
CREATE TABLE messages (
    account  bigint   NOT NULL,
    box      bigint   NOT NULL,
    uid      bigint   NOT NULL,
    modseq   bigint   NOT NULL,
    created  bigint   NOT NULL, -- modseq of the append
    body     bigint   NOT NULL,
    size     bigint   NOT NULL,
    received bigint   NOT NULL, -- INTERNALDATE: Unix seconds
    saved    bigint   NOT NULL, -- SAVEDATE: Unix seconds
    zone     integer  NOT NULL, -- of INTERNALDATE: seconds east of UTC
    flags    smallint NOT NULL, -- mailbox.SystemFlags
    keywords text     NOT NULL,
    thread   bytea    NOT NULL,
    PRIMARY KEY (account, box, uid)
) WITH (fillfactor = 90);
-- Finds the changes of a mailbox; the number of a box belongs to one account only. The index has
-- -box instead of box, so that a search by account and box can only use the primary key. With a
-- choice, the planner would be misled by its estimates, which are wrong for the largest mailboxes.
CREATE INDEX messages_by_modseq ON messages ((-box), modseq);

-- The immutable data, shared by all copies of a message. A body's number is box << 32 | uid of the
-- first message that had it.
CREATE TABLE bodies (
    account   bigint   NOT NULL,
    body      bigint   NOT NULL,
    encoding  smallint NOT NULL, -- incoming.Encoding
    email_id  bytea    NOT NULL,
    preview   bytea    NOT NULL, -- UTF-8, but it may contain NUL
    blob      bytea,             -- NULL: data has the bytes
    structure bytea    NOT NULL, -- message.Decode; the ENVELOPE is its first field
    data      bytea,
    PRIMARY KEY (account, body)
);
ALTER TABLE bodies ALTER COLUMN data SET STORAGE EXTERNAL; -- the data are packed already
CREATE INDEX bodies_by_blob ON bodies (blob) WHERE blob IS NOT NULL;

-- Bodies that several messages share, with the number of these messages.
CREATE TABLE shared (
    account bigint NOT NULL,
    body    bigint NOT NULL,
    owners  bigint NOT NULL CHECK (owners > 1),
    PRIMARY KEY (account, body)
);

-- Threads by the hashes of their message IDs.
CREATE TABLE threads (
    account bigint NOT NULL,
    key     bytea  NOT NULL,
    thread  bytea  NOT NULL,
    PRIMARY KEY (account, key)
);

CREATE TABLE expunged (
    account bigint NOT NULL,
    box     bigint NOT NULL,
    modseq  bigint NOT NULL,
    at      timestamptz NOT NULL DEFAULT clock_timestamp(),
    uids    bytea  NOT NULL,
    PRIMARY KEY (account, box, modseq)
);
CREATE INDEX expunged_by_time ON expunged (at);

-- Rows are written while their mailbox is locked, so seq gives the order of each mailbox's events.
-- The sequence must not use CACHE, which would hand out numbers in another order.
CREATE TABLE feed (
    seq   bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    xid   xid8        NOT NULL DEFAULT pg_current_xact_id(),
    at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    event bytea       NOT NULL
);
CREATE INDEX feed_by_xid ON feed (xid);

-- Deleted objects whose rows and blobs maintenance still has to remove, in steps.
CREATE TABLE dead_boxes (
    account bigint NOT NULL,
    box     bigint NOT NULL,
    PRIMARY KEY (account, box)
);
CREATE TABLE dead_accounts (account bigint PRIMARY KEY);
CREATE TABLE dead_blobs (
    blob  bytea PRIMARY KEY,
    at    timestamptz NOT NULL DEFAULT clock_timestamp(), -- beginning of its state
    state smallint NOT NULL DEFAULT 0 -- 0: no message has the blob; 1: no message may use it again; 2: deleted
);
CREATE INDEX dead_blobs_by_time ON dead_blobs (state, at);

-- +goose StatementBegin
-- starling_must fails with SQLSTATE STAR1 unless ok is true: an assumption of the transaction is no
-- longer valid.
CREATE FUNCTION starling_must(ok boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF ok IS NOT TRUE THEN
        RAISE EXCEPTION 'stale' USING ERRCODE = 'STAR1';
    END IF;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- starling_thread returns the thread of a message, a new one (fallback) if none is known, and
-- records the message's keys as members. Each key has 16 bytes; the first known one decides. The
-- caller has locked the account.
CREATE FUNCTION starling_thread(acct bigint, keys bytea, fallback bytea) RETURNS bytea LANGUAGE plpgsql AS $$
DECLARE
    n     integer := length(keys) / 16;
    found bytea;
BEGIN
    FOR i IN 0 .. n - 1 LOOP
        SELECT t.thread INTO found FROM threads t WHERE t.account = acct AND t.key = substr(keys, i * 16 + 1, 16);
        EXIT WHEN found IS NOT NULL;
    END LOOP;
    found := coalesce(found, fallback);
    IF n > 0 THEN
        INSERT INTO threads (account, key, thread)
            SELECT acct, substr(keys, i * 16 + 1, 16), found FROM generate_series(0, n - 1) i ON CONFLICT DO NOTHING;
    END IF;
    RETURN found;
END
$$;
-- +goose StatementEnd
