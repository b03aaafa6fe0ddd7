package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// IsOutage implements mailstore.Backend.
func (remote) IsOutage(command string, err error) bool {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return !answersCommand(refusal, command)
	}
	switch {
	case errors.Is(err, errUnreadable), errors.Is(err, errMayNotRemove), errors.Is(err, mirror.ErrContradiction): // the server has answered
		return false
	case errors.Is(err, connpool.ErrThrottled):
		return true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return true
	}
	kind := mailbox.KindOf(err)
	return kind == mailbox.Unavailable || kind == mailbox.Unknown
}

// answersCommand reports whether a refusal is the server's answer to a client's command. That of a login, or of
// opening the client's selected mailbox again, only means that there was no connection to send the command on.
func answersCommand(answer *imapclient.StatusError, command string) bool {
	refused := strings.TrimPrefix(answer.Command, "UID ")
	command = strings.TrimPrefix(command, "UID ")
	switch {
	case refused == command:
		return true
	case command == "MOVE" && (refused == "COPY" || refused == "STORE" || refused == "EXPUNGE"):
		return true
	case slices.Contains(addingCommands, command): // the client might go on to delete the originals
		return refused == "STATUS" && !imapclient.Transient(answer) // about the destination
	case slices.Contains(reopeningCommands, refused):
		return !slices.Contains(messageCommands, command) || statusKind(answer) == mailbox.NoPerm || imapclient.ReasonOf(answer) == refusal.Throttled
	}
	return !slices.Contains(loginCommands, refused)
}

var (
	addingCommands    = []string{"APPEND", "COPY", "MOVE", "REPLACE"}
	messageCommands   = []string{"FETCH", "STORE", "SEARCH", "SORT", "THREAD", "EXPUNGE", "CLOSE"}
	reopeningCommands = []string{"SELECT", "EXAMINE", "NOOP", "IDLE"}
	loginCommands     = []string{"CAPABILITY", "STARTTLS", "ID", "LOGIN", "AUTHENTICATE", "ENABLE", "NAMESPACE", "COMPRESS"}
)

// A refusalCheck finds out whether a server has refused to add mail because it is closing the connection, as
// Dovecot 2.4 does at a stop. Directly, the client could then not go on to delete the originals.
type refusalCheck struct {
	conn      *imapclient.Conn
	hasPinged bool
}

// explain returns the error of a command, with mailstore.ErrClosedAfterRefusal if that applies.
// It never does after TRYCREATE or OVERQUOTA. All commands on the connection must have ended.
func (r *refusalCheck) explain(ctx context.Context, err error) error {
	refusal, isRefusal := errors.AsType[*imapclient.StatusError](err)
	if !isRefusal || refusal.Code == imap.ResponseCodeTryCreate || refusal.Code == imap.ResponseCodeOverQuota {
		return err
	}
	if !r.hasPinged {
		r.hasPinged = true
		_ = ping(ctx, r.conn) // even a refusal shows that the connection is alive
	}
	if r.conn.Err() == nil {
		return err
	}
	return fmt.Errorf("%w; %w", err, mailstore.ErrClosedAfterRefusal)
}
