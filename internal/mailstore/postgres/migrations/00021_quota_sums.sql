-- The sums of the accounts of each shared quota, so that a change costs the same, however many users
-- share the quota (docs/internals/design/postgresql.md#shared-quotas). Triggers record the changes,
-- also those of nodes of an earlier version.

-- +goose NO TRANSACTION
-- +goose Up

-- Each change adds a row, so that writers do not wait for each other. Maintenance adds the rows up.
CREATE TABLE IF NOT EXISTS quota_sums (
    name          text    COLLATE "C" NOT NULL, -- one of accounts.quotas
    id            uuid    NOT NULL DEFAULT gen_random_uuid(),
    accounts      bigint  NOT NULL DEFAULT 0,
    mailboxes     bigint  NOT NULL DEFAULT 0,
    storage       bigint  NOT NULL DEFAULT 0,
    messages      bigint  NOT NULL DEFAULT 0,
    part_storage  numeric NOT NULL DEFAULT 0,
    part_messages numeric NOT NULL DEFAULT 0,
    PRIMARY KEY (name, id)
);

-- +goose StatementBegin
-- Accounts without a part have no shared quota, and do not count.
CREATE OR REPLACE FUNCTION starling_sum_account() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    boxes bigint;
BEGIN
    IF TG_OP = 'UPDATE' AND OLD.quotas = NEW.quotas AND OLD.part_storage IS NOT NULL AND NEW.part_storage IS NOT NULL THEN
        INSERT INTO quota_sums (name, storage, messages, part_storage, part_messages)
            SELECT name, NEW.storage - OLD.storage, NEW.messages - OLD.messages,
                greatest(NEW.part_storage, NEW.storage)::numeric - greatest(OLD.part_storage, OLD.storage),
                greatest(NEW.part_messages, NEW.messages)::numeric - greatest(OLD.part_messages, OLD.messages) FROM unnest(NEW.quotas) AS name;
        RETURN NULL;
    END IF;
    SELECT count(*) INTO boxes FROM mailboxes WHERE account = coalesce(NEW.account, OLD.account);
    IF OLD.part_storage IS NOT NULL THEN
        INSERT INTO quota_sums (name, accounts, mailboxes, storage, messages, part_storage, part_messages)
            SELECT name, -1, -boxes, -OLD.storage, -OLD.messages, -greatest(OLD.part_storage, OLD.storage), -greatest(OLD.part_messages, OLD.messages)
            FROM unnest(OLD.quotas) AS name;
    END IF;
    IF NEW.part_storage IS NOT NULL THEN
        INSERT INTO quota_sums (name, accounts, mailboxes, storage, messages, part_storage, part_messages)
            SELECT name, 1, boxes, NEW.storage, NEW.messages, greatest(NEW.part_storage, NEW.storage), greatest(NEW.part_messages, NEW.messages)
            FROM unnest(NEW.quotas) AS name;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS sum_account ON accounts;
CREATE TRIGGER sum_account AFTER INSERT OR DELETE ON accounts FOR EACH ROW EXECUTE FUNCTION starling_sum_account();
-- A transaction that changes all accounts of a quota sets starling.sums, and then uses quota_faults.
DROP TRIGGER IF EXISTS sum_usage ON accounts;
CREATE TRIGGER sum_usage AFTER UPDATE ON accounts FOR EACH ROW
    WHEN ((OLD.part_storage IS NOT NULL OR NEW.part_storage IS NOT NULL) AND (OLD.quotas, OLD.storage, OLD.messages, OLD.part_storage, OLD.part_messages)
        IS DISTINCT FROM (NEW.quotas, NEW.storage, NEW.messages, NEW.part_storage, NEW.part_messages)
        AND current_setting('starling.sums', true) IS DISTINCT FROM 'later') EXECUTE FUNCTION starling_sum_account();

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION starling_sum_mailbox() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    a record;
BEGIN
    -- The lock makes starling_sum_account count this mailbox, if it runs at the same time.
    SELECT quotas, part_storage INTO a FROM accounts WHERE account = coalesce(NEW.account, OLD.account) FOR NO KEY UPDATE;
    IF a.part_storage IS NOT NULL THEN
        INSERT INTO quota_sums (name, mailboxes) SELECT name, CASE TG_OP WHEN 'INSERT' THEN 1 ELSE -1 END FROM unnest(a.quotas) AS name;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
DROP TRIGGER IF EXISTS sum_mailbox ON mailboxes;
CREATE TRIGGER sum_mailbox AFTER INSERT OR DELETE ON mailboxes FOR EACH ROW EXECUTE FUNCTION starling_sum_mailbox();

-- The differences between the accounts and the sums. Added to the sums, they correct them, while
-- others write.
CREATE OR REPLACE VIEW quota_faults AS
    SELECT name, sum(accounts) AS accounts, sum(mailboxes) AS mailboxes, sum(storage) AS storage, sum(messages) AS messages,
        sum(part_storage) AS part_storage, sum(part_messages) AS part_messages
    FROM (SELECT name, 1 AS accounts, (SELECT count(*) FROM mailboxes m WHERE m.account = a.account) AS mailboxes, storage, messages,
            greatest(part_storage, storage)::numeric AS part_storage, greatest(part_messages, messages)::numeric AS part_messages
        FROM accounts a, unnest(quotas) AS name WHERE part_storage IS NOT NULL
        UNION ALL SELECT name, -accounts, -mailboxes, -storage, -messages, -part_storage, -part_messages FROM quota_sums) AS differences
    GROUP BY name HAVING (sum(accounts), sum(mailboxes), sum(storage), sum(messages), sum(part_storage), sum(part_messages)) <> (0, 0, 0, 0, 0, 0);
INSERT INTO quota_sums (name, accounts, mailboxes, storage, messages, part_storage, part_messages)
    SELECT name, accounts, mailboxes, storage, messages, part_storage, part_messages FROM quota_faults;
