package mailwatch

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	conn "github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	started = string(newmail.WatchStarted)
	failed  = string(newmail.WatchFailed)
	reset   = string(newmail.WatchReset)
)

// A lab is a backend with the user ada, and a store for watches. Watches reach the backend through
// a proxy, which can make it behave like other servers.
type lab struct {
	*testing.T
	addr   string // of the proxy
	client *imapclient.Client
	store  *sqlite.Store
	down   atomic.Bool // logins fail
	mails  int

	mu      sync.Mutex
	reports []newmail.Report
	edits   []func(response string) string
	refuse  func(command string) (answer string) // "": pass it on; hangUp: close the connection
}

const hangUp = "hang up"

func newLab(t *testing.T) *lab { return newLabAt(t, upstreamtest.Starling(t)) }

func newLabAt(t *testing.T, server string) *lab {
	l := &lab{T: t}
	l.addr = l.startProxy(server)
	var err error
	l.client, err = imapclient.DialInsecure(server, nil)
	l.must(err)
	t.Cleanup(func() { l.client.Close() })
	l.must(l.client.Login("ada", "secret").Wait())
	l.store, err = emptystore.Open(t, sqlite.Options{Publish: func(events []mailbox.Event) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, e := range events {
			r, ok := newmail.Decode(e)
			if !ok {
				t.Errorf("not a report: %+v", e)
			}
			l.reports = append(l.reports, r)
		}
	}})
	l.must(err)
	t.Cleanup(func() { l.store.Close() })
	return l
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *lab) startProxy(server string) (addr string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	l.must(err)
	var tasks sync.WaitGroup
	tasks.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			next, err := net.Dial("tcp", server)
			if err != nil {
				client.Close()
				continue
			}
			tasks.Go(func() { l.passCommands(client, next) })
			tasks.Go(func() { l.passResponses(next, client) })
		}
	})
	l.Cleanup(func() {
		listener.Close()
		tasks.Wait()
	})
	return listener.Addr().String()
}

func (l *lab) passCommands(client, server net.Conn) {
	defer server.Close()
	defer client.Close()
	lines := bufio.NewReader(client)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		switch answer := l.refusalOf(line); answer {
		case "":
			io.WriteString(server, line)
		case hangUp:
			return
		default:
			tag, _, _ := strings.Cut(line, " ")
			io.WriteString(client, tag+" "+answer+"\r\n")
		}
	}
}

func (l *lab) refusalOf(command string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refuse == nil {
		return ""
	}
	return l.refuse(command)
}

func (l *lab) setRefusal(refuse func(command string) string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuse = refuse
}

func (l *lab) passResponses(server, client net.Conn) {
	defer client.Close()
	lines := bufio.NewReader(server)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		l.mu.Lock()
		for _, edit := range l.edits {
			line = edit(line)
		}
		l.mu.Unlock()
		io.WriteString(client, line)
	}
}

// replace changes the matches of an expression in all responses.
func (l *lab) replace(expression string, by func(match string) string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	matches := regexp.MustCompile(expression)
	l.edits = append(l.edits, func(response string) string { return matches.ReplaceAllStringFunc(response, by) })
}

func (l *lab) remove(expression string) { l.replace(expression, func(string) string { return "" }) }

// shiftClock makes the server's clock seem fast by this much.
func (l *lab) shiftClock(by time.Duration) {
	const layout = `"_2-Jan-2006 15:04:05 -0700"`
	l.replace(`"[ \d]\d-\w{3}-\d{4} [\d:]{8} [-+]\d{4}"`, func(date string) string {
		t, _ := time.Parse(layout, date)
		return t.Add(by).Format(layout)
	})
}

func (l *lab) dialer() *conn.Dialer {
	return &conn.Dialer{Addr: l.addr, Security: conn.Plain, Limits: conn.DefaultLimits(), Timeouts: conn.DefaultTimeouts()}
}

// node returns a Watcher whose watch of ada has begun an hour ago.
func (l *lab) node(mailboxes ...string) *Watcher { return l.nodeSince(time.Hour, mailboxes...) }

func (l *lab) nodeSince(ago time.Duration, mailboxes ...string) *Watcher {
	o := connpool.DefaultOptions(l.dialer())
	o.BackoffMin, o.BackoffMax = time.Millisecond, time.Millisecond
	store := upstream.Open(upstream.StoreOptions{Servers: []upstream.ServerOptions{{Name: "u", Options: o}}})
	route := func(_ context.Context, user string, connect func(upstream.RoutedLogin) error) error {
		if l.down.Load() {
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "connect"}
		}
		return connect(upstream.RoutedLogin{Upstream: "u", User: user, Account: user, Auth: conn.Password(user, "secret")})
	}
	w := New(Options{Store: store, Journal: Feed{l.store}, Interval: time.Hour, Route: route})
	l.Cleanup(func() {
		w.Close()
		store.Close()
	})
	w.Set(map[string][]string{"ada": mailboxes}, time.Now().Add(-ago), Complete)
	return w
}

// add appends messages that were received some time ago. Their subjects are their numbers.
func (l *lab) add(box string, count int, ago time.Duration, flags ...imap.Flag) {
	for range count {
		l.mails++
		l.append(box, fmt.Sprintf("Subject: %d\r\n\r\n", l.mails), time.Now().Add(-ago), flags...)
	}
}

func (l *lab) append(box, text string, received time.Time, flags ...imap.Flag) {
	cmd := l.client.Append(box, int64(len(text)), &imap.AppendOptions{Time: received, Flags: flags})
	_, err := cmd.Write([]byte(text))
	l.must(errors.Join(err, cmd.Close()))
	_, err = cmd.Wait()
	l.must(err)
}

func (l *lab) create(boxes ...string) {
	l.Helper()
	for _, name := range boxes {
		l.must(l.client.Create(name, nil).Wait())
	}
}

func (l *lab) open(box string) {
	l.Helper()
	_, err := l.client.Select(box, nil).Wait()
	l.must(err)
}

func (l *lab) flag(uid imap.UID, flag imap.Flag) {
	l.Helper()
	l.must(l.client.Store(imap.UIDSetNum(uid), &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{flag}}, nil).Close())
}

// poll polls until nothing is left.
func (l *lab) poll(w *Watcher) {
	for w.pollOnce(w.accounts["ada"], regular) {
	}
}

func (l *lab) state() *state {
	l.Helper()
	stored, err := Feed{l.store}.Load(l.Context(), "ada")
	l.must(err)
	s, err := decodeState(stored)
	l.must(err)
	return s
}

func (l *lab) editPosition(box string, edit func(*position)) {
	l.Helper()
	s := l.state()
	old := s.encode()
	edit(s.Positions[box])
	l.must(Feed{l.store}.Save(l.Context(), "ada", old, s.encode(), nil))
}

// take returns the reports since the last call.
func (l *lab) take() []newmail.Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	reports := l.reports
	l.reports = nil
	return reports
}

// want compares the reports since the last call: subjects of mails, and kinds of statuses.
func (l *lab) want(want ...string) {
	l.Helper()
	var got []string
	for _, r := range l.take() {
		switch {
		case r.Status != nil:
			got = append(got, string(r.Status.Kind))
		case r.Mail.Message.Missing:
			got = append(got, "missing")
		default:
			got = append(got, r.Mail.Message.Subject)
		}
	}
	if !slices.Equal(got, want) {
		l.Errorf("%q, want %q", got, want)
	}
}

// wantArrivals compares the mails since the last call: their mailboxes, and whether they have arrived.
func (l *lab) wantArrivals(want ...string) {
	l.Helper()
	var got []string
	for _, r := range l.take() {
		if r.Mail != nil {
			got = append(got, fmt.Sprint(r.Mail.Mailbox.Name, " ", r.Mail.Message.Arrived))
		}
	}
	if !slices.Equal(got, want) {
		l.Errorf("%q, want %q", got, want)
	}
}
