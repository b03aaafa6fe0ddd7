-- Fail-over (docs/internals/design/postgresql.md#failover): the order of primaries, the nodes that
-- must confirm that a promoted standby lacks nothing, and jumps that proceed mailbox by mailbox.
-- Nodes of an earlier version ignore all this, and make all mailboxes jump at once.

-- +goose NO TRANSACTION
-- +goose Up
ALTER TABLE store
    ADD COLUMN IF NOT EXISTS declared bigint NOT NULL DEFAULT 0, -- when an operator last declared a restore: Unix microseconds
    ADD COLUMN IF NOT EXISTS adopted  bigint NOT NULL DEFAULT 0, -- when a node recorded the present timeline: Unix microseconds
    ADD COLUMN IF NOT EXISTS deposed  text   NOT NULL DEFAULT ''; -- a life that a node has seen superseded by another server

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION starling_date_life() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    moment bigint := extract(epoch FROM clock_timestamp()) * 1000000;
BEGIN
    IF NEW.life !~ '^[0-9a-f]*-[0-9a-f]*-[0-9a-f]+(-jumping)?$' THEN -- no node writes such a text
        NEW.declared := greatest(moment, OLD.declared + 1);
        NEW.deposed := '';
    ELSIF split_part(NEW.life, '-', 2) <> split_part(OLD.life, '-', 2) THEN
        NEW.adopted := moment;
    END IF;
    RETURN NEW;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS date_life ON store;
CREATE TRIGGER date_life BEFORE UPDATE OF life ON store FOR EACH ROW EXECUTE FUNCTION starling_date_life();

-- One row for each process that has the store open.
CREATE TABLE IF NOT EXISTS witnesses (
    id       integer PRIMARY KEY,     -- random; each connection of the process holds it as an advisory lock
    beat     bigint      NOT NULL,    -- number of the last heartbeat
    at       timestamptz NOT NULL DEFAULT clock_timestamp(), -- and its time
    confirms text        NOT NULL DEFAULT '' -- a life that has everything that the process has seen
) WITH (fillfactor = 50);

CREATE TABLE IF NOT EXISTS jumps (
    line       bigint PRIMARY KEY, -- the Line that began with the jump
    ended_line bigint NOT NULL,    -- the Line of the database before
    known_line bigint NOT NULL,    -- the last Line that the node knew: the database may never have had it
    steps      bigint NOT NULL,    -- of this jump and all earlier ones together
    last_box   bigint NOT NULL,    -- later mailboxes do not jump
    at_account bigint NOT NULL DEFAULT 0, -- all mailboxes up to this key have jumped
    at_box     bigint NOT NULL DEFAULT 0,
    done       boolean NOT NULL DEFAULT false
);

ALTER TABLE mailboxes ADD COLUMN IF NOT EXISTS jump bigint; -- jumps.line of the last jump that the mailbox has made
