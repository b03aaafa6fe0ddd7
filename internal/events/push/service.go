// Package push tells phones of new mail while they have no connection: by ntfy, by Gotify, or by
// Apple's push service, which wakes Apple Mail.
//
// A durable group turns each newmail.Mail into news for the devices that follow its folder
// (events.go). The news of one device waits in a notice (notice.go). Before a node sends a notice
// (deliver.go), it checks that the account still belongs to the device's user (suspend.go). Devices
// and notices are entries in the store, so any node can send a notice.
//
// Sending from the group's handler would be shorter. But a few receivers that hang would then delay
// all users, and a notice could not wait for further mail. Waiting only in memory would lose
// notices in a crash. A node leases a notice before it sends it, and all nodes look for overdue
// ones.
//
// A device has a fingerprint of the password that added it, which is compared before each notice.
// For a password that another server verifies, it is an HMAC with the key of Apple's certificate,
// which is not in the store.
package push

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// A Store has the local users and their mailboxes.
type Store interface {
	mailstore.Users
	mailstore.Mailboxes
}

// Options of a Service.
type Options struct {
	Servers          []Server
	AppleCertificate string // the file; empty: no pushes to Apple
	AppleURL         string
	CAFile           string // for all servers; empty: the system's authorities

	Store   Store
	Entries mailstore.Entries
	// User finds a user by any name. Users of backends have only Name and Account.
	User func(ctx context.Context, name string) (mailbox.User, error)
	// Access asks the source that has a user. The error is of kind NonExistent if the user has left
	// it, and of kind NoPerm if the user may not log in. It is nil for users without a source.
	Access func(ctx context.Context, user string) error
	// CompareSource compares a user's password in the sources with a Device.SourceHash.
	CompareSource func(ctx context.Context, user, hash string) (auth.SourceState, error)
	// CanWatch reports whether the mail of a user on a backend can be watched without a client,
	// and Watch begins with it. Both return immediately. Folder asks the backend.
	CanWatch func(user string) bool
	Watch    func(user string, folders []string)
	Folder   func(ctx context.Context, user, name string) (mailstore.Info, error)
	Log      zerolog.Logger
}

// A Service keeps devices and sends their notices. Any goroutine may call its methods.
type Service struct {
	o      Options
	client *http.Client // for ntfy and Gotify
	apple  atomic.Pointer[Certificate]
	lines  loglimit.Lines
	// retests limits the tests of devices whose token was refused.
	retests *rate.Limiter
	tokens  tokenGates

	failures failures

	ctx     context.Context // ends at Close
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	timers map[noticeKey]*time.Timer
	counts map[Outcome]uint64
}

// Tests of refused tokens use at most a third of the failed logins that ntfy allows an address.
const (
	retestEvery = 3 * time.Minute
	retestBurst = 10
)

// New returns a Service that only keeps devices, until Start. The caller must Close it.
func New(o Options) *Service {
	s := &Service{o: o, timers: make(map[noticeKey]*time.Timer), counts: make(map[Outcome]uint64)}
	s.client = s.newClient()
	s.retests = rate.NewLimiter(rate.Every(retestEvery), retestBurst)
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Servers returns Options.Servers.
func (s *Service) Servers() []Server { return s.o.Servers }

// User finds a user who can have devices. s is nil if there are none.
func (s *Service) User(ctx context.Context, name string) (mailbox.User, error) {
	if s == nil {
		return mailbox.User{}, refuse(mailbox.Cannot, "the configuration has no server and no certificate in [push]")
	}
	u, err := s.o.User(ctx, name)
	if mailbox.KindOf(err) != mailbox.NonExistent || u.Account.IsZero() {
		return u, err
	}
	// The devices of a user who has left a lookup must be removable before the name is given away.
	left, listErr := s.devices(ctx, u.Account)
	if len(left) == 0 {
		return u, cmp.Or(listErr, err)
	}
	return u, nil
}

// sweepEvery is the time between two checks of the certificate's file, and for notices that another
// node has left.
const sweepEvery = 10 * time.Second

// Start reads the certificate, and begins to send the notices that wait in the store. The
// functions in Options must be ready for calls.
func (s *Service) Start() error {
	err := s.loadCertificate()
	if err != nil {
		return err
	}
	s.running.Go(func() {
		for range pause.Ticks(s.ctx, sweepEvery) {
			err := s.loadCertificate()
			s.logFailure(err, "cannot read push.apple_certificate: the previous certificate stays in use")
			err = s.adopt()
			s.logFailure(err, "cannot read the waiting notices")
		}
	})
	s.running.Go(func() { s.review(s.ctx) })
	return nil
}

// Close cuts off the requests in progress. Their notices stay in the store.
func (s *Service) Close() {
	s.mu.Lock()
	s.stop() // timers start no attempt after this
	s.mu.Unlock()
	s.running.Wait()
	s.client.CloseIdleConnections()
	if c := s.apple.Load(); c != nil {
		c.client.CloseIdleConnections()
	}
}

func (s *Service) logFailure(err error, text string) {
	if err == nil || s.ctx.Err() != nil {
		return
	}
	due, _ := s.lines.Due(text)
	if due {
		s.o.Log.Warn().Err(err).Msg(text)
	}
}

// Watches returns the folders of all devices, by the names of their users. Suspended devices count
// too, so that they get notices as soon as they are resumed.
func (s *Service) Watches(ctx context.Context) (map[string][]string, error) {
	folders := make(map[string][]string)
	err := s.eachAccount(ctx, func(_ mailbox.AccountID, list []Device) {
		for _, d := range list {
			if !d.expired() && s.offers(&d) {
				folders[d.User] = append(folders[d.User], d.Folders...)
			}
		}
	})
	return folders, err
}
