-- Large bodies with frames (docs/internals/design/stores.md#frames), which earlier programs cannot
-- read. A database gets such bodies only if it is new, or after "imapd store-format 2".

-- +goose NO TRANSACTION
-- +goose Up
ALTER TABLE compatibility ADD COLUMN IF NOT EXISTS frames boolean NOT NULL DEFAULT false; -- new bodies may have frames
UPDATE compatibility SET frames = true, since = 26 WHERE NOT EXISTS (SELECT FROM store);

-- +goose StatementBegin
-- starling_frames guards each new body with frames, from an append or from another shard.
CREATE OR REPLACE FUNCTION starling_frames() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    blob_state smallint;
BEGIN
    -- With the lock, a return to format 1 waits for this transaction, and then finds its body.
    IF NOT (SELECT frames FROM compatibility FOR SHARE) THEN
        RAISE EXCEPTION 'the message has format 2, and this database format 1: see "imapd help store-format"' USING ERRCODE = 'STAR2';
    END IF;
    -- Another account may remove its body with the same blob just now. The lock on this row keeps
    -- maintenance from deciding on the blob before it can see the new body.
    INSERT INTO dead_blobs (blob) VALUES (NEW.blob) ON CONFLICT (blob) DO UPDATE SET at = excluded.at RETURNING state INTO blob_state;
    PERFORM starling_must(blob_state = 0);
    RETURN NEW;
END
$$;
-- +goose StatementEnd
-- +goose StatementBegin
DO $$
BEGIN
    DROP TRIGGER IF EXISTS frames ON bodies;
    CREATE TRIGGER frames BEFORE INSERT ON bodies FOR EACH ROW WHEN (NEW.encoding = 3) EXECUTE FUNCTION starling_frames();
END
$$;
-- +goose StatementEnd
