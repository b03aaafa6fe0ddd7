-- Durable groups. Nodes of an earlier version do not know them, and trim the feed without regard to
-- them: a group that is far behind must then be rebuilt.

-- +goose Up
CREATE TABLE feed_groups (
    name    text COLLATE "C" PRIMARY KEY,
    holder  text        NOT NULL DEFAULT '', -- empty: the lease was released
    until   timestamptz NOT NULL DEFAULT '-infinity', -- end of the lease
    fence   bigint      NOT NULL DEFAULT 0,  -- of the last lease
    paused  boolean     NOT NULL DEFAULT false,
    rebuild boolean     NOT NULL DEFAULT true,
    cursor  text        NOT NULL,
    line    bigint      NOT NULL, -- of the cursor: store.line
    first   xid8        NOT NULL  -- of the cursor: all rows of earlier transactions are handled
) WITH (fillfactor = 50);

CREATE TABLE dead_letters (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    feed_group text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL, -- of the last attempt
    attempts   integer     NOT NULL,
    error      text        NOT NULL, -- of the last attempt
    due        boolean     NOT NULL DEFAULT false, -- it is to be handled again
    seq        bigint      NOT NULL, -- of the event's row in the feed
    happened   timestamptz NOT NULL, -- and its time
    event      bytea       NOT NULL
);
CREATE INDEX dead_letters_by_group ON dead_letters (feed_group, due);
