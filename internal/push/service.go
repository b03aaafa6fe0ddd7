// Package push tells phones of new mail while they have no connection: by ntfy, by Gotify, or by
// Apple's push service, which wakes Apple Mail.
//
// A durable group turns events into waiting notices, one for each device (notice.go). Devices and
// waiting notices are entries in the store, so any node can send a notice.
package push

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/seldom"
)

// Options of a Service.
type Options struct {
	Servers          []Server
	AppleCertificate string // the file; empty: no pushes to Apple
	AppleURL         string
	CAFile           string // for all servers; empty: the system's authorities

	Store   mailstore.Store // of the local users
	Entries mailstore.Entries
	// User finds a user by any name. Users of upstreams have only Name and Account.
	User func(ctx context.Context, name string) (mailbox.User, error)
	// CanWatch reports whether the mail of a user on an upstream can be watched without a client, and
	// Watch begins with it. Both return immediately. Folder asks the upstream.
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
	lines  seldom.Lines

	ctx     context.Context // ends at Close
	stop    context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	timers map[noticeKey]*time.Timer
	counts map[Outcome]uint64
}

// New returns a Service that only keeps devices, until Start. The caller must Close it.
func New(o Options) *Service {
	s := &Service{o: o, timers: make(map[noticeKey]*time.Timer), counts: make(map[Outcome]uint64)}
	s.client = s.newClient()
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
	return s.o.User(ctx, name)
}

// sweepEvery is the time between two looks at the certificate's file, and for notices that another
// node has left.
const sweepEvery = 10 * time.Second

// Start reads the certificate, and begins to send the notices that wait in the store.
func (s *Service) Start() error {
	if err := s.loadCertificate(); err != nil {
		return err
	}
	s.running.Go(func() {
		for range pause.Ticks(s.ctx, sweepEvery) {
			s.logFailure(s.loadCertificate(), "cannot read push.apple_certificate: the previous certificate stays in use")
			s.logFailure(s.adopt(), "cannot read the waiting notices")
		}
	})
	s.running.Go(func() {
		for range pause.Ticks(s.ctx, 24*time.Hour) {
			_, err := s.Watches(s.ctx)
			s.logFailure(err, "cannot remove expired devices")
		}
	})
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
	if due, _ := s.lines.Due(text); due {
		s.o.Log.Warn().Err(err).Msg(text)
	}
}

// The kinds of entries in the store.
const (
	devicesEntry = "devices" // all devices of an account, in the order of their renewal
	noticeEntry  = "notice"  // its key is the ID of the device
)

// decode returns the value of an entry, or zero if there is none.
func decode[T any](text []byte) (value T, err error) {
	if len(text) > 0 {
		err = json.Unmarshal(text, &value)
	}
	return value, err
}

// update changes an entry in one transaction. The function change may run more than once. If it
// returns false, the entry is removed.
func update[T any](ctx context.Context, s *Service, kind string, account mailbox.AccountID, key string, change func(*T) (keep bool)) error {
	return s.o.Entries.ChangeEntry(ctx, kind, account, key, func(text []byte) ([]byte, []mailbox.Event, error) {
		value, err := decode[T](text)
		if err != nil || !change(&value) {
			return nil, nil, err
		}
		text, err = json.Marshal(value)
		return text, nil, err
	})
}

// devices returns the devices of an account, even those that have ended.
func (s *Service) devices(ctx context.Context, account mailbox.AccountID) ([]Device, error) {
	entries, err := s.o.Entries.EntriesOf(ctx, devicesEntry, account)
	if err != nil || len(entries) == 0 {
		return nil, err
	}
	return decode[[]Device](entries[0].Value)
}

// change replaces the devices of an account.
func (s *Service) change(ctx context.Context, account mailbox.AccountID, change func([]Device) []Device) error {
	return update(ctx, s, devicesEntry, account, "", func(list *[]Device) bool {
		*list = change(*list)
		return len(*list) > 0
	})
}

// edit changes each device of an account, or removes it. If nothing would change, as in most calls,
// it writes nothing. The function must not modify the elements of the device's slices.
func (s *Service) edit(ctx context.Context, account mailbox.AccountID, edit func(*Device) (keep bool)) error {
	all := func(list []Device) (kept []Device) {
		for _, d := range list {
			if edit(&d) {
				kept = append(kept, d)
			}
		}
		return kept
	}
	if list, err := s.devices(ctx, account); err != nil || reflect.DeepEqual(list, all(list)) {
		return err
	}
	return s.change(ctx, account, all)
}

// drop removes some devices of an account.
func (s *Service) drop(ctx context.Context, account mailbox.AccountID, unwanted func(Device) bool) error {
	return s.edit(ctx, account, func(d *Device) bool { return !unwanted(*d) })
}

// Watches returns the folders of all devices, by the names of their users. It removes the expired
// devices that it finds.
func (s *Service) Watches(ctx context.Context) (map[string][]string, error) {
	folders := make(map[string][]string)
	for e, err := range s.o.Entries.EachEntry(ctx, devicesEntry) {
		if err != nil {
			return folders, err
		}
		list, err := decode[[]Device](e.Value)
		s.logFailure(err, "cannot read the devices of an account")
		for _, d := range list {
			if d.expired() {
				s.logFailure(s.drop(ctx, e.Account, Device.expired), "cannot remove expired devices")
			} else if s.offers(&d) {
				folders[d.User] = append(folders[d.User], d.Folders...)
			}
		}
	}
	return folders, nil
}
