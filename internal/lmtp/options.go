package lmtp

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/telemetry/errorlog"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// ErrElsewhere is the cause of an error of Store.User if another server keeps the user's mail.
var ErrElsewhere = errors.New("another mail server keeps the mail of this user: deliver it there")

// A Store has the mail of the local users, and knows where addresses belong.
type Store interface {
	LocalStore
	// Narrow returns the forms of an address that may be tried, which is at least one.
	Narrow(candidates []auth.Recipient) []auth.Recipient
	// CheckFallback returns a temporary error if mail must not go to the account that the search
	// has found under this name.
	CheckFallback(candidates []auth.Recipient, name string, onBackend bool) error
	// CheckStored returns nil if the store has an account or alias with this name. Otherwise it
	// returns the error that Options.Find would return if no source knew the name. It creates no account.
	CheckStored(ctx context.Context, name string) error
	// DeferUnknown is called for a valid address that has no user. It returns a temporary error if a
	// mistake of the operator may be the cause.
	DeferUnknown(ctx context.Context, address string) error
}

// A LocalStore has the methods of mailstore.Store that delivery needs.
type LocalStore interface {
	auth.Directory
	Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error)
	List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error)
	Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error)
	Append(ctx context.Context, box mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error)
}

// Options configure a Server. Store, Names and Hostname must be set. Other zero values mean the
// defaults.
type Options struct {
	Store    Store
	Names    *auth.Normalizer
	Hostname string // the server's name in greetings and header fields

	// MaxMessage is the size of the largest accepted message, in bytes, without the header fields
	// that the server adds. The server announces it by SIZE (RFC 1870). Default 64 MiB, as for APPEND.
	MaxMessage    int64
	MaxRecipients int // for one message, default 1000; RFC 5321 §4.5.3.1.8 requires at least 100
	// MaxConnections is the largest number of simultaneous connections on all listeners together.
	// Further clients get the reply 421. Default 100.
	MaxConnections int
	// Timeout is the time limit for each read from a client and each write to it. Default 5 minutes
	// (RFC 5321 §4.5.3.2).
	Timeout time.Duration
	// Grace is the time limit for messages that are still being received when the context of Serve
	// ends, and for a backend's reply when that of Deliver ends. Default 10 seconds.
	Grace time.Duration

	// Trusted are the addresses that may connect by TCP. Only trusted clients may connect, since
	// they can deliver into any mailbox. An empty list admits nobody. Unix sockets are protected by
	// their file permissions.
	Trusted []netip.Prefix
	// TLS is offered by STARTTLS to clients on TCP, and never required. Nil: it is not offered.
	TLS *tls.Config
	// IgnoreDetail delivers mail for user+detail to INBOX. Otherwise such mail goes to the mailbox
	// with the name of the detail, if the mailbox exists. A detail never creates a mailbox.
	IgnoreDetail bool
	Filters      *Filters // nil: mail is not filtered
	// Find replaces Store.User, see mailstore.Accounts.Recipient. Nil: Store.User is used.
	Find func(ctx context.Context, name string) (mailstore.Recipient, error)
	// MayPost reports whether a mailbox accepts mail for an address with a detail. If not, the mail
	// goes to INBOX. Nil: all mailboxes accept it.
	MayPost func(owner mailbox.User, box mailbox.ID) bool
	// Full reports whether an account has no room for any message. Then the recipient is refused
	// before the message is sent, and mail servers that verify recipients (Postfix) refuse the mail
	// while its sender is still connected. Nil: only the delivery finds this out.
	Full func(ctx context.Context, account mailbox.AccountID) (bool, error)
	// OverQuotaPermanent refuses mail over quota with the permanent error 552 5.2.2. By default,
	// the error is temporary (452 4.2.2). Then the mail is not lost if the user deletes messages
	// before the sender gives up.
	OverQuotaPermanent bool

	// Route finds the LMTP server of a user after the Store has returned ErrElsewhere. If Route is
	// nil or finds no server, the mail is refused.
	Route func(ctx context.Context, name string) (*Route, error)

	// TempDir is the directory in which messages over 128 KiB are stored while they are received.
	// Default: the system's directory for temporary files.
	TempDir string
	// SpoolSize limits the bytes in TempDir. Further messages get a temporary error. A single message
	// may exceed it. Default 2 GiB.
	SpoolSize int64
	// Doors are the other servers of the node, whose drain waits for deliveries. Nil: the Server is
	// alone.
	Doors *frontend.Set
	// Gate defers the mail of a user during a migration; may be nil.
	Gate  *gate.Gate
	Trace *tracing.Hub // may be nil
	Log   zerolog.Logger
}

// A Server receives mail. It may serve several listeners.
type Server struct {
	o         Options
	id        string // names this Server in the list of a message's hops
	frontend  *frontend.Frontend
	connected atomic.Uint64 // number of the last connection, for the log
	counters  counters
	spooler   spooler
	refusals  *errorlog.History

	forwarding atomic.Int64 // calls of Deliver that are passing mail on
	redirects  sync.Map     // its keys are runningRedirect
}

// New returns a Server.
func New(o Options) *Server {
	o.MaxMessage = cmp.Or(o.MaxMessage, defaults.LMTPMaxMessage)
	o.SpoolSize = cmp.Or(o.SpoolSize, defaults.LMTPSpoolSize)
	o.MaxRecipients = cmp.Or(o.MaxRecipients, defaults.LMTPMaxRecipients)
	o.MaxConnections = cmp.Or(o.MaxConnections, defaults.LMTPMaxConnections)
	o.Timeout = cmp.Or(o.Timeout, defaults.LMTPTimeout)
	o.Grace = cmp.Or(o.Grace, 10*time.Second)
	if o.Find == nil {
		o.Find = func(ctx context.Context, name string) (mailstore.Recipient, error) {
			u, err := o.Store.User(ctx, name)
			return mailstore.Recipient{User: u}, err
		}
	}
	return &Server{
		o:        o,
		spooler:  spooler{dir: o.TempDir, maxMessage: o.MaxMessage, total: o.SpoolSize},
		refusals: errorlog.New(o.Log),
		id:       rand.Text()[:10],
		frontend: frontend.New(o.Doors, frontend.Options{
			Trusted:    o.Trusted,
			LimitKey:   "lmtp.max_connections",
			TrustedKey: "lmtp.trusted",
			Log:        o.Log,
			Limits:     frontend.Limits{Connections: o.MaxConnections, WriteTimeout: o.Timeout},
		}),
	}
}
