-- Rights of users on mailboxes of other users (RFC 4314). If there are several databases, only the
-- first uses these tables, for the accounts of all databases.

-- +goose Up
CREATE TABLE grants (
    mailbox    bytea   NOT NULL, -- mailboxes.id
    owner      bytea   NOT NULL, -- accounts.id of the account that has the mailbox
    member     bytea   NOT NULL, -- accounts.id; 16 zero bytes for a group
    user_group text    COLLATE "C" NOT NULL, -- empty for a user
    rights     integer NOT NULL, -- mailbox.Rights
    PRIMARY KEY (mailbox, member, user_group)
);

CREATE TABLE user_groups (
    name   text  COLLATE "C" NOT NULL,
    member bytea NOT NULL, -- accounts.id
    PRIMARY KEY (name, member)
);
