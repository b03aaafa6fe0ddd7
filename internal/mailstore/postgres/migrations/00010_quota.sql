-- Limits on the number of mailboxes, warnings, and limits for several accounts together
-- (docs/internals/design/postgresql.md#shared-quotas).

-- +goose NO TRANSACTION
-- +goose Up
ALTER TABLE accounts
    ADD COLUMN IF NOT EXISTS mailboxes_limit bigint, -- 0: no limit; NULL: the default holds
    -- The usage can rise to these values without a warning or a refusal, as long as the configured
    -- terms are those with the number calm_terms. NULL: unknown.
    ADD COLUMN IF NOT EXISTS calm_storage    bigint,
    ADD COLUMN IF NOT EXISTS calm_messages   bigint,
    ADD COLUMN IF NOT EXISTS calm_terms      bigint,
    -- Names of the shared quotas that apply, if they exist: that of the user's domain, and added ones.
    ADD COLUMN IF NOT EXISTS quotas          text[] COLLATE "C",
    -- The limits of each user of the domain, copied from shared_quotas; NULL: the default holds.
    ADD COLUMN IF NOT EXISTS each_storage    bigint,
    ADD COLUMN IF NOT EXISTS each_messages   bigint,
    ADD COLUMN IF NOT EXISTS each_mailboxes  bigint,
    -- The account's part of the shared limits. NULL: there are none.
    ADD COLUMN IF NOT EXISTS part_storage    bigint,
    ADD COLUMN IF NOT EXISTS part_messages   bigint;

DROP INDEX CONCURRENTLY IF EXISTS accounts_by_quota;
CREATE INDEX CONCURRENTLY accounts_by_quota ON accounts USING gin (quotas);

CREATE TABLE IF NOT EXISTS shared_quotas (
    name            text   COLLATE "C" PRIMARY KEY, -- "@" and a domain or another word
    storage_limit   bigint NOT NULL DEFAULT -1,
    messages_limit  bigint NOT NULL DEFAULT -1,
    mailboxes_limit bigint NOT NULL DEFAULT 0,
    each_storage    bigint, -- limits of each user of the domain
    each_messages   bigint,
    each_mailboxes  bigint,
    warned_storage  smallint NOT NULL DEFAULT 0, -- the last thresholds that were told
    warned_messages smallint NOT NULL DEFAULT 0,
    -- One of several databases has only a share of the limits. NULL: the database is alone.
    share_storage   bigint,
    share_messages  bigint,
    share_mailboxes bigint,
    turn            bigint NOT NULL DEFAULT 0 -- the last process that distributes the shares
);
CREATE SEQUENCE IF NOT EXISTS quota_turns;

-- +goose StatementBegin
-- An account takes its part of the shares along when it moves to another database. While it arrives
-- there, its ID has an additional byte.
CREATE OR REPLACE FUNCTION starling_move_part() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        UPDATE shared_quotas SET share_storage = greatest(share_storage - greatest(OLD.part_storage, OLD.storage), 0),
            share_messages = greatest(share_messages - greatest(OLD.part_messages, OLD.messages), 0)
            WHERE name = ANY(OLD.quotas) AND share_storage IS NOT NULL;
    ELSE
        UPDATE shared_quotas SET share_storage = least(share_storage::numeric + greatest(OLD.part_storage, OLD.storage), 9223372036854775807)::bigint,
            share_messages = least(share_messages::numeric + greatest(OLD.part_messages, OLD.messages), 9223372036854775807)::bigint
            WHERE name = ANY(OLD.quotas) AND share_storage IS NOT NULL;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS part_leaves ON accounts;
CREATE TRIGGER part_leaves AFTER DELETE ON accounts FOR EACH ROW
    WHEN (OLD.part_storage IS NOT NULL AND octet_length(OLD.id) = 16) EXECUTE FUNCTION starling_move_part();
DROP TRIGGER IF EXISTS part_arrives ON accounts;
CREATE TRIGGER part_arrives AFTER UPDATE OF id ON accounts FOR EACH ROW
    WHEN (OLD.part_storage IS NOT NULL) EXECUTE FUNCTION starling_move_part();

-- +goose StatementBegin
-- Other limits make calm_terms invalid, whichever version of the program sets the limits.
CREATE OR REPLACE FUNCTION starling_not_calm() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.calm_terms := NULL;
    RETURN NEW;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS limits_changed ON accounts;
CREATE TRIGGER limits_changed BEFORE UPDATE OF storage_limit, messages_limit ON accounts
    FOR EACH ROW EXECUTE FUNCTION starling_not_calm();

-- +goose StatementBegin
-- A new user joins the shared quota of the domain. SetSharedQuota waits for the lock.
CREATE OR REPLACE FUNCTION starling_join_domain() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    domain text := substring(NEW.name from '@[^@]*$');
BEGIN
    IF domain IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock_shared(hashtextextended(domain, 0));
        UPDATE accounts SET quotas = array_append(quotas, domain) WHERE account = NEW.account AND NOT coalesce(quotas @> ARRAY[domain], false);
        UPDATE accounts SET part_storage = storage, part_messages = messages,
            each_storage = q.each_storage, each_messages = q.each_messages, each_mailboxes = q.each_mailboxes
            FROM shared_quotas q WHERE q.name = domain AND account = NEW.account;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS join_domain ON users;
CREATE TRIGGER join_domain AFTER INSERT ON users FOR EACH ROW EXECUTE FUNCTION starling_join_domain();
