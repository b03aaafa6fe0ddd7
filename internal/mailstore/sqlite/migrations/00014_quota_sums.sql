-- The accounts and mailboxes of each shared quota are counted when they change. So a new mailbox
-- costs the same, however many users share the quota.

-- +goose Up
ALTER TABLE shared_quotas ADD COLUMN accounts INTEGER NOT NULL DEFAULT 0;
ALTER TABLE shared_quotas ADD COLUMN mailboxes INTEGER NOT NULL DEFAULT 0;
UPDATE shared_quotas SET accounts = (SELECT count(*) FROM quota_members m WHERE m.name = shared_quotas.name),
    mailboxes = (SELECT count(*) FROM quota_members m JOIN mailboxes b ON b.account = m.account WHERE m.name = shared_quotas.name);

DROP TRIGGER quota_joined;
DROP TRIGGER quota_left;

-- +goose StatementBegin
CREATE TRIGGER quota_joined AFTER INSERT ON quota_members BEGIN
    UPDATE shared_quotas SET accounts = accounts + 1,
        mailboxes = mailboxes + (SELECT count(*) FROM mailboxes WHERE account = NEW.account),
        storage = storage + (SELECT storage FROM accounts WHERE account = NEW.account),
        messages = messages + (SELECT messages FROM accounts WHERE account = NEW.account) WHERE name = NEW.name;
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_left AFTER DELETE ON quota_members BEGIN
    UPDATE shared_quotas SET accounts = accounts - 1,
        mailboxes = mailboxes - (SELECT count(*) FROM mailboxes WHERE account = OLD.account),
        storage = storage - (SELECT storage FROM accounts WHERE account = OLD.account),
        messages = messages - (SELECT messages FROM accounts WHERE account = OLD.account) WHERE name = OLD.name;
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_new_mailbox AFTER INSERT ON mailboxes BEGIN
    UPDATE shared_quotas SET mailboxes = mailboxes + 1 WHERE name IN (SELECT name FROM quota_members WHERE account = NEW.account);
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_mailbox_gone AFTER DELETE ON mailboxes BEGIN
    UPDATE shared_quotas SET mailboxes = mailboxes - 1 WHERE name IN (SELECT name FROM quota_members WHERE account = OLD.account);
END;
-- +goose StatementEnd
