-- Most accounts have no shared quota. For them the trigger does nothing, and its condition is much
-- cheaper than its statement.

-- +goose Up
DROP TRIGGER quota_used;

-- +goose StatementBegin
CREATE TRIGGER quota_used AFTER UPDATE OF storage, messages ON accounts
    WHEN EXISTS (SELECT 1 FROM quota_members WHERE account = NEW.account) BEGIN
    UPDATE shared_quotas SET storage = storage + NEW.storage - OLD.storage, messages = messages + NEW.messages - OLD.messages
        WHERE name IN (SELECT name FROM quota_members WHERE account = NEW.account);
END;
-- +goose StatementEnd
