-- Limits on the number of mailboxes, and limits for several accounts together.

-- +goose Up
ALTER TABLE accounts ADD COLUMN mailboxes_limit INTEGER; -- 0: no limit; NULL: the default holds

CREATE TABLE shared_quotas (
    name            TEXT    PRIMARY KEY, -- "@" and a domain or another word
    storage_limit   INTEGER NOT NULL,
    messages_limit  INTEGER NOT NULL,
    mailboxes_limit INTEGER NOT NULL,
    each_storage    INTEGER, -- limits of each user of the domain; NULL: the default holds
    each_messages   INTEGER,
    each_mailboxes  INTEGER,
    storage         INTEGER NOT NULL DEFAULT 0, -- usage: the sums of its accounts
    messages        INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;

CREATE TABLE quota_members (
    account INTEGER NOT NULL,
    name    TEXT    NOT NULL,
    domain  INTEGER NOT NULL, -- 1: by the user's domain; 0: added
    PRIMARY KEY (account, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX quota_members_by_name ON quota_members (name);

-- The triggers keep members and sums right, whatever changes an account.

-- +goose StatementBegin
CREATE TRIGGER quota_new_user AFTER INSERT ON users BEGIN
    INSERT INTO quota_members (account, name, domain)
        SELECT NEW.account, name, 1 FROM shared_quotas WHERE substr(NEW.name, -length(name)) = name;
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_used AFTER UPDATE OF storage, messages ON accounts BEGIN
    UPDATE shared_quotas SET storage = storage + NEW.storage - OLD.storage, messages = messages + NEW.messages - OLD.messages
        WHERE name IN (SELECT name FROM quota_members WHERE account = NEW.account);
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_joined AFTER INSERT ON quota_members BEGIN
    UPDATE shared_quotas SET storage = storage + (SELECT storage FROM accounts WHERE account = NEW.account),
        messages = messages + (SELECT messages FROM accounts WHERE account = NEW.account) WHERE name = NEW.name;
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_left AFTER DELETE ON quota_members BEGIN
    UPDATE shared_quotas SET storage = storage - (SELECT storage FROM accounts WHERE account = OLD.account),
        messages = messages - (SELECT messages FROM accounts WHERE account = OLD.account) WHERE name = OLD.name;
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER quota_gone BEFORE DELETE ON accounts BEGIN
    DELETE FROM quota_members WHERE account = OLD.account;
END;
-- +goose StatementEnd
