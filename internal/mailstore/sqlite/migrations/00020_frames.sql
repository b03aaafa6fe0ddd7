-- The tables stay as they are, but earlier programs must refuse the store
-- (docs/internals/design/stores.md#frames): several rows of bodies may now have the same blob, with
-- frames, and the structures of small messages have no preview.

-- +goose Up
SELECT 1;
