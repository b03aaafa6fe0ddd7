-- Records which versions of the program may work on the database, so that an earlier version can
-- refuse to (docs/internals/design/postgresql.md#schema-changes).

-- +goose Up
CREATE TABLE compatibility (
    one   integer PRIMARY KEY CHECK (one = 1),
    since bigint  NOT NULL -- the lowest schema that a program must know
);
INSERT INTO compatibility (one, since) VALUES (1, 7);
