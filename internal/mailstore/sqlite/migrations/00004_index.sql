-- The search index: blocks, whose format only package search knows.

-- +goose Up
CREATE TABLE indexes (
    box     INTEGER PRIMARY KEY,
    version INTEGER NOT NULL, -- counts the changes
    done    INTEGER NOT NULL  -- the index needs no further message up to this UID
) STRICT;

CREATE TABLE index_blocks (
    block INTEGER PRIMARY KEY AUTOINCREMENT,
    box   INTEGER,          -- NULL: not complete yet, or removed
    at    INTEGER NOT NULL, -- Unix seconds of its beginning or removal
    size  INTEGER NOT NULL, -- of all parts
    head  BLOB    NOT NULL
) STRICT;
CREATE INDEX index_blocks_by_box ON index_blocks (box, at);

-- Four parts fill a page.
CREATE TABLE index_parts (
    part INTEGER PRIMARY KEY, -- index_blocks.block << 13 | number of the part
    data BLOB NOT NULL
) STRICT;

-- +goose StatementBegin
CREATE TRIGGER mailboxes_index AFTER DELETE ON mailboxes BEGIN
    DELETE FROM indexes WHERE box = old.box;
    UPDATE index_blocks SET box = NULL, at = unixepoch() WHERE box = old.box;
END;
-- +goose StatementEnd
