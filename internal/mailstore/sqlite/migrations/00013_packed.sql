-- The bytes of new bodies, in the order of their arrival. A new row is always the last one, so SQLite
-- does not have to rewrite the pages of other rows. Earlier bodies stay in the table bodies, and so do
-- the names of blobs.

-- +goose Up
CREATE TABLE packed (
    number   INTEGER PRIMARY KEY,
    encoding INTEGER NOT NULL, -- incoming.Encoding
    data     BLOB    NOT NULL
) STRICT;

ALTER TABLE contents ADD COLUMN packed INTEGER; -- packed.number; NULL: the body is in the table bodies
