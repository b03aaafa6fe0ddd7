-- The search index: blocks, whose format only package search knows. Nodes of an earlier version
-- ignore it. If one deletes a mailbox, the trigger removes the index.

-- +goose Up
CREATE TABLE indexes (
    account bigint NOT NULL,
    box     bigint NOT NULL,
    version bigint NOT NULL, -- counts the changes
    done    bigint NOT NULL, -- the index needs no further message up to this UID
    PRIMARY KEY (account, box)
);

CREATE TABLE index_blocks (
    block   bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    account bigint NOT NULL,
    box     bigint,            -- NULL: not complete yet, or removed
    at      timestamptz NOT NULL DEFAULT clock_timestamp(), -- of its beginning or removal
    size    bigint NOT NULL,   -- of all parts
    head    bytea  NOT NULL
);
CREATE INDEX index_blocks_by_box ON index_blocks (account, box);
CREATE INDEX index_blocks_removed ON index_blocks (at) WHERE box IS NULL;

-- Seven parts fill a page.
CREATE TABLE index_parts (
    block bigint  NOT NULL,
    part  integer NOT NULL,
    data  bytea   NOT NULL,
    PRIMARY KEY (block, part)
);
ALTER TABLE index_parts ALTER COLUMN data SET STORAGE EXTERNAL; -- random bits

-- +goose StatementBegin
CREATE FUNCTION starling_remove_index() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM indexes WHERE account = OLD.account AND box = OLD.box;
    UPDATE index_blocks SET box = NULL, at = clock_timestamp() WHERE account = OLD.account AND box = OLD.box;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
CREATE TRIGGER mailboxes_index AFTER DELETE ON mailboxes FOR EACH ROW EXECUTE FUNCTION starling_remove_index();
