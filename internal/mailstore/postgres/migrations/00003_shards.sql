-- Several databases, the shards, as one mail store. Each records its own name, and the first has
-- the directory, which says on which shard an account is.

-- +goose Up
ALTER TABLE store ADD COLUMN shard text;      -- name of this shard; NULL: there is only this database
ALTER TABLE store ADD COLUMN directory bytea; -- store.system of the shard with the directory

-- An entry is added before its account and removed after it.
CREATE TABLE directory (
    account  bytea    PRIMARY KEY, -- accounts.id
    username text     COLLATE "C" NOT NULL,
    shard    text     NOT NULL,
    state    smallint NOT NULL,    -- 0: being added, 1: settled, 2: being removed
    moving   text                  -- the shard that it is being moved to
);
CREATE INDEX directory_moving ON directory (account) WHERE moving IS NOT NULL;

-- User names and aliases of all shards share one namespace.
CREATE TABLE directory_names (
    name    text COLLATE "C" PRIMARY KEY,
    account bytea NOT NULL
);
CREATE INDEX directory_names_by_account ON directory_names (account);
