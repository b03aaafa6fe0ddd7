package mailwatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/atomicfile"
	"github.com/starling-mail/starling/internal/filelock"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
	"github.com/starling-mail/starling/webhook"
)

// A Single watches one account without a node and without a store.
type Single struct {
	Dialer    *conn.Dialer
	User      string
	Login     func(context.Context, imap.CapSet) (conn.Auth, error)
	Mailboxes []string
	Interval  time.Duration
	State     string       // a file; empty: none
	Out       io.Writer    // gets a line of JSON for each new message
	Say       func(string) // gets news about the watch itself

	value   []byte // of the only entry
	started bool
	fail    context.CancelCauseFunc
}

// Run watches until ctx ends. It fails if the first look does, or if it cannot write.
func (s *Single) Run(parent context.Context) (err error) {
	if s.State != "" { // each save replaces the file, so another one has the lock
		lock, err := filelock.Open(s.State+".lock", fmt.Errorf("another imapd watch uses %s", s.State))
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	if s.value, err = os.ReadFile(s.State); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var old state
	if account := upstream.AccountID(s.Dialer.Addr, s.User).String(); len(s.value) > 0 &&
		(json.Unmarshal(s.value, &old) != nil || old.Positions == nil || old.Account != "" && old.Account != account) {
		return fmt.Errorf("%s is damaged, or is not the state of %s at %s", s.State, s.User, s.Dialer.Addr)
	}
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	begun := time.Now()
	s.Dialer.Timeouts = conn.DefaultTimeouts()
	c, err := s.Dialer.Dial(ctx)
	if err != nil {
		return err
	}
	caps := c.Caps()
	c.Close()
	var w *Watcher
	publish := func(events []mailbox.Event) { w.OnEvents(events) }
	server := upstream.ServerOptions{Name: s.Dialer.Addr, Options: pool.DefaultOptions(s.Dialer)}
	store := upstream.Open(upstream.StoreOptions{Servers: []upstream.ServerOptions{server}, Publish: publish, Here: publish})
	defer store.Close()
	w = New(Options{Store: store, Entries: s, Interval: s.Interval, Connections: math.MaxInt,
		Route: func(ctx context.Context, user string, connect func(upstream.RoutedLogin) error) error {
			auth, err := s.Login(ctx, caps)
			if err != nil {
				return err
			}
			return connect(upstream.RoutedLogin{Upstream: server.Name, Name: user, User: user, Account: user, Login: pool.Login{Auth: auth}})
		}})
	defer w.Close()
	w.Set(map[string][]string{s.User: s.Mailboxes}, begun, true)
	first := look{Watcher: w, account: w.accounts[s.User], names: w.Mailboxes(s.User), since: begun}
	s.fail = fail
	if _, err := first.run(ctx); err != nil {
		return err
	}
	s.started = true
	s.Say("watching " + strings.Join(first.names, ", "))
	if w.Lead(ctx, 0); parent.Err() == nil {
		return context.Cause(ctx)
	}
	return nil
}

// EntriesOf implements Entries.
func (s *Single) EntriesOf(context.Context, string, mailbox.AccountID) ([]mailstore.Entry, error) {
	return []mailstore.Entry{{Value: s.value}}, nil
}

// ChangeEntry implements Entries. It prints before it saves, so a crash can only repeat lines.
func (s *Single) ChangeEntry(_ context.Context, _ string, _ mailbox.AccountID, _ string, change mailstore.EntryChange) error {
	value, events, err := change(s.value)
	for _, e := range events {
		var out webhook.Event
		_ = json.Unmarshal([]byte(e.Report), &out)
		if out.Message != nil && err == nil {
			_, err = io.WriteString(s.Out, e.Report+"\n")
		} else if s.started || out.Kind == webhook.KindWatchReset {
			s.Say(strings.TrimSpace(out.Kind + " " + out.Mailbox + out.Error))
		}
	}
	if err == nil && s.State != "" {
		err = atomicfile.Write(s.State, value, 0o600)
	}
	if s.value = value; err != nil {
		s.fail(err)
	}
	return err
}
