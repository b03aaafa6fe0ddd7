-- A restore or a fail-over may lose changes that clients have seen. So after either of them UIDs
-- and ModSeqs jump ahead, and these columns record the jump.

-- +goose Up
ALTER TABLE store ADD COLUMN life text; -- identity of the server and of this table; UIDs and ModSeqs jump when it changes; NULL: not recorded yet
ALTER TABLE mailboxes
    ADD COLUMN base       bigint NOT NULL DEFAULT 0, -- messages whose rows have a lower modseq count as having this one
    ADD COLUMN ended      bigint NOT NULL DEFAULT 0, -- modseq before the last jump
    ADD COLUMN ended_line bigint NOT NULL DEFAULT 0; -- store.line before the last jump; 0: there was none
