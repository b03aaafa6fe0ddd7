package upstream

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A contractStore is a Store with all methods of mailstore.Store.
type contractStore struct {
	*Store
	next func() string // returns an unused user name of the server
	others
	credentials sync.Map // by account
}

// others has the methods of stores that keep mail themselves.
type others struct{ mailstore.Empty }

func (s *contractStore) Stats() mailstore.Stats { return s.others.Stats() }

func (s *contractStore) ForMailbox(ctx context.Context, _ mailbox.AccountID, box mailbox.ID) (context.Context, bool) {
	return s.Store.ForMailbox(ctx, box)
}

// AddUser logs in as one of the server's users.
func (s *contractStore) AddUser(ctx context.Context, _ mailbox.User, _ []mailstore.NewMailbox) (mailbox.User, error) {
	l, err := s.LogInAs(ctx, s.next(), "secret")
	s.credentials.Store(l.Account, l.Credential)
	return mailbox.User{Name: l.Name, Account: l.Account}, err
}

// CredentialOf implements storetest.Remote.
func (s *contractStore) CredentialOf(account mailbox.AccountID) mailbox.Credential {
	credential, _ := s.credentials.Load(account)
	return credential.(mailbox.Credential)
}

// notForProxies has the guarantees and the tests of storetest that no proxy can pass, by their
// reasons.
var notForProxies = []struct {
	reason string
	names  []string
}{
	{"users and their passwords are the server's; IMAP has no commands to change them", []string{
		"users", "update user", "renew password", "write users", "write all users or none", "remove user", "log out",
		"app passwords", "console logins", "last logins", "rename user", "restore user", "retention of removed users",
		"user pages", "user by account", "search users", "first name", "removed users by name", "user preconditions", "if owner"}},
	{"the server's administrator sets quotas, and the server counts the usage", []string{storetest.OwnQuotas,
		"quota", "keep limit", "quota with writers", "recount quota", "mailbox quota", "domain limits", "room in the trash", "grace for deliveries",
		"quota warnings", "shared quota", "shared quota with writers", "shared quota warnings", "replace without a warning"}},
	{"there is no transaction in which to write a feed, and no database to measure", []string{
		"feed", "feed with writers", "feed retention", "meter", "group lease", "group with many holders", "group progress",
		"group paused and removed", "dead letters", "feed kept for a group", "group too far behind"}},
	{"the server decides how long it keeps expunged messages and their UIDs", []string{"expunge log retention",
		"keep deleted messages", "keep a deleted mailbox", "order of deleted mailboxes",
		"keep no drafts", "retention of deleted messages", "limit of deleted messages"}},
	{"the commands of these extensions go to the server as they are, not to these methods", []string{
		"annotations", "URL keys", "rights", "rights for one user", "private seen"}},
	{"the server assigns UIDs; IMAP has no way to request them", []string{"append with uids", "adopt uids"}},
	{"the server has limits of its own", []string{storetest.OwnLimits, "mailbox limits"}},
	{"the server parses messages, and may refuse or repair them", []string{storetest.OwnMessages}},
	{"the server chooses where RFC 9051 leaves a choice", []string{storetest.OwnMailboxes}},
	{`the server gives \Recent to one of its connections, which may be the watcher`, []string{"recent"}},
	{"pages have only flags; the fetcher streams all other data", []string{"page of large rows"}},
}

// TestContract runs the contract tests of mailstore in front of three servers. Dovecot with all its
// extensions numbers the changes itself. With few extensions, the mailbox's leader numbers them.
// Starling has the extensions that Dovecot lacks, such as OBJECTID and REPLACE.
func TestContract(t *testing.T) {
	var users []string
	for i := range 100 {
		users = append(users, fmt.Sprint("u", i))
	}
	startDovecot := func(c dovecot.Config) func(*testing.T) string {
		return func(t *testing.T) string {
			testhost.NeedReal(t)
			c.Users, c.Password, c.Format, c.NoSync = users, "secret", "sdbox", true
			d, err := dovecot.Start(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { d.Close() })
			return d.IMAP
		}
	}
	for _, server := range []struct {
		name    string
		start   func(*testing.T) (addr string)
		without map[string]string
	}{
		{name: "all extensions", start: startDovecot(dovecot.Config{Quota: "storage=1G:messages=100000"})},
		{name: "few extensions", start: startDovecot(dovecot.Config{Capability: dovecot.Plain}), without: map[string]string{
			"page is one snapshot": "without mod-sequences, the server reports one change message by message"}},
		{name: "starling", start: func(t *testing.T) string { return upstreamtest.StarlingFor(t, users...) }},
	} {
		t.Run(server.name, func(t *testing.T) {
			t.Parallel()
			addr := server.start(t)
			without := map[string]string{}
			maps.Copy(without, server.without)
			for _, kind := range notForProxies {
				for _, name := range kind.names {
					without[name] = kind.reason
				}
			}
			var last atomic.Int32
			storetest.RunWithout(t, without, func(t *testing.T, o storetest.Options) mailstore.Store {
				so := options(&imapclient.Dialer{Addr: addr, Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()})
				s, _ := openWithBus(t, StoreOptions{Servers: []ServerOptions{so}, Log: zerolog.Nop(), Publish: o.Publish, Takeover: time.Minute})
				return &contractStore{Store: s, next: func() string { return users[last.Add(1)-1] }}
			})
		})
	}
}
