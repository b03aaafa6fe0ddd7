-- Lets each node check that it uses the same blob store as the others.

-- +goose Up
ALTER TABLE store ADD COLUMN blobs_marked boolean NOT NULL DEFAULT false; -- the blob store has a marker, a blob named by store.system
