// Package pop3 serves INBOX to users of the built-in store (RFC 1939, RFC 2449). Package passthrough
// handles all that comes before: the greeting, TLS and the login.
//
// A session lists INBOX once, and takes no lock. Other clients may change the mailbox meanwhile:
// message numbers stay the same, new mail appears in the next session, and a message that has been
// expunged cannot be retrieved.
package pop3

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/uidl"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

const (
	maxLine    = 1024     // of a command; RFC 2449 §4 allows 255 octets
	bufferSize = 64 << 10 // so that most messages take one read and one write
)

// Capabilities are the lines of CAPA that do not concern the login. Do not change the slice.
var Capabilities = []string{"TOP", "UIDL", "PIPELINING"}

// A Store has the mail. Its methods are those of mailstore.Mail.
type Store interface {
	guarded.Store
	Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error)
	ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error)
	UpdateFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error)
	Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error)
}

// Options describe the session of a verified login.
type Options struct {
	Store   Store
	Account mailbox.AccountID
	User    string // the account's name
	UIDL    uidl.Format
	// Suspects are the messages that the node's sessions, also those of IMAP, could not read.
	Suspects *suspects.Set
	// Actor names the client in the record of deleted mail (mailstore.WithActor).
	Actor string
	// Confirm asks the store whether the login still holds (P10). Its error ends the session.
	Confirm func(context.Context) error
	Log     zerolog.Logger
}

// A Session belongs to one client that has logged in.
type Session struct {
	drop *maildrop
	uidl uidl.Format
	log  zerolog.Logger

	user            string
	suspects        *suspects.Set
	hasSoughtDamage bool // see noteDamage

	w      *bufio.Writer // keeps its first error, which the next Flush returns
	buffer []byte        // for reading messages; nil before the first
	quit   bool          // the client has sent QUIT
}

// Open lists the user's INBOX. The Session holds nothing that needs a release.
func Open(ctx context.Context, o Options) (*Session, error) {
	drop, err := openMaildrop(ctx, o)
	if err != nil {
		return nil, err
	}
	s := &Session{drop: drop, uidl: o.UIDL, log: o.Log, user: o.User, suspects: o.Suspects}
	s.leaveOutDamaged(ctx)
	return s, nil
}

var errLongLine = errors.New("the command is too long")

// Serve answers commands, and returns nil after QUIT. It implements passthrough.LocalSession.
func (s *Session) Serve(ctx context.Context, conn io.ReadWriter) error {
	s.w = bufio.NewWriterSize(conn, bufferSize)
	err := s.serve(ctx, bufio.NewReaderSize(conn, maxLine))
	flushErr := s.w.Flush()
	if !s.quit { // the client may not have got its mail, so as in Dovecot, only \Recent changes
		s.drop.reset()
		s.saveFlags(ctx)
	}
	if err != nil {
		return err
	}
	return flushErr
}

func (s *Session) serve(ctx context.Context, r *bufio.Reader) error {
	for !s.quit {
		line, err := s.readLine(ctx, r)
		if err != nil {
			return err
		}
		err = s.run(ctx, line)
		if err != nil {
			return err
		}
	}
	return nil
}

// readLine returns the next complete line. Answers wait in the buffer while pipelined commands
// follow.
func (s *Session) readLine(ctx context.Context, r *bufio.Reader) (string, error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	buffered, _ := r.Peek(r.Buffered())
	if !bytes.Contains(buffered, []byte("\n")) {
		err := s.w.Flush()
		if err != nil {
			return "", err
		}
	}
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		s.say("-ERR The command is too long")
		return "", errLongLine
	}
	return string(line), err
}

func (s *Session) say(line string) {
	s.w.WriteString(line)
	s.w.WriteString("\r\n")
}

// saveFlags only logs a failure, which costs the user no mail.
func (s *Session) saveFlags(ctx context.Context) {
	err := s.drop.saveFlags(ctx)
	if err != nil {
		s.log.Info().Err(err).Msg("downloaded mail was not marked as seen")
	}
}
