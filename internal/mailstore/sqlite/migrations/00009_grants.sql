-- Rights of users on mailboxes of other users (RFC 4314).

-- +goose Up
CREATE TABLE grants (
    mailbox    BLOB    NOT NULL, -- mailboxes.id
    owner      BLOB    NOT NULL, -- accounts.id of the account that has the mailbox
    user       BLOB    NOT NULL, -- accounts.id; 16 zero bytes for a group
    user_group TEXT    NOT NULL, -- empty for a user
    rights     INTEGER NOT NULL, -- mailbox.Rights
    PRIMARY KEY (mailbox, user, user_group)
) STRICT, WITHOUT ROWID;

CREATE TABLE user_groups (
    name TEXT NOT NULL,
    user BLOB NOT NULL, -- accounts.id
    PRIMARY KEY (name, user)
) STRICT, WITHOUT ROWID;

-- +goose StatementBegin
-- While a removed account can still be restored, its IDs have an additional byte.
CREATE TRIGGER grants_of_mailbox AFTER DELETE ON mailboxes BEGIN
    DELETE FROM grants WHERE mailbox = substr(OLD.id, 1, 16);
END;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE TRIGGER grants_of_user AFTER DELETE ON accounts BEGIN
    DELETE FROM grants WHERE user = substr(OLD.id, 1, 16);
    DELETE FROM user_groups WHERE user = substr(OLD.id, 1, 16);
END;
-- +goose StatementEnd
