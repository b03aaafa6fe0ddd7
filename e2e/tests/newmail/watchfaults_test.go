//go:build linux

package newmail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A watchedServer is the backend of TestWatchFaults.
type watchedServer struct {
	address string // for the nodes
	// dial returns a connection that delivers to a user.
	dial    func(user string) (deliver func(text string) error, c io.Closer, err error)
	crash   func()
	restart func(context.Context) error
}

func watchedDovecot(t *testing.T, host, hints string, users []string) watchedServer {
	d := e2e.StartDovecot(t, dovecot.Config{Host: host, Services: true, Metadata: true, Master: "master", Hints: hints, NoSync: true}, users...)
	for _, name := range users {
		e2e.Annotate(t, d, name, name)
	}
	return watchedServer{d.IMAP, func(user string) (func(string) error, io.Closer, error) {
		l, err := e2e.DialLMTP(d.LMTP)
		return func(text string) error { return l.DeliverTo(user, text) }, l, err
	}, func() { d.Crash() }, d.Restart}
}

func watchedCyrus(t *testing.T, host string, users []string) watchedServer {
	c, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: e2e.Password})
	if errors.Is(err, cyrus.ErrMissing) && !e2e.Strict() {
		t.Skip(err)
	}
	e2e.Must(t, err)
	t.Cleanup(func() { c.Close() })
	r, err := netproxy.Listen(host, c.IMAP, netproxy.Faults{})
	e2e.Must(t, err)
	t.Cleanup(func() { r.Close() })
	return watchedServer{r.Addr(), func(user string) (func(string) error, io.Closer, error) {
		client, err := e2e.TryLogin(c.IMAP, user, e2e.Password)
		return func(text string) error {
			cmd := client.Append("INBOX", int64(len(text)), nil)
			_, err := cmd.Write([]byte(text))
			err = cmp.Or(err, cmd.Close())
			_, waitErr := cmd.Wait()
			return cmp.Or(err, waitErr)
		}, client, err
	}, func() { e2e.Must(t, c.Crash()) }, c.Restart}
}

// TestWatchFaults delivers mail to a server while the three nodes that watch it, and the server itself,
// are killed and cut off. Each mail must be reported under one ID, and no old one. Half of the accounts
// are watched by IDLE. With STARLING_WATCH_MAILS, the number of mails, each server meets all faults.
// Otherwise the servers share them.
func TestWatchFaults(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"dovecot", "dovecot with OX", "cyrus"} {
		t.Run(server, func(t *testing.T) {
			if server != "dovecot" {
				e2e.SkipIfShort(t)
			}
			t.Parallel()
			watchFaults(t, server)
		})
	}
}

func watchFaults(t *testing.T, server string) {
	network, spots := e2e.SpotsApart(t, 3)
	users := []string{"u0", "u1", "u2", "u3"}
	upstream := map[string]any{"tls": "none", "plaintext": true, "users": []string{"*"}, "keepalive_timeout": "3s", "dial_timeout": "1s", "backoff_max": "500ms"}
	watch := map[string]any{"users": users}
	var s watchedServer
	switch server {
	case "cyrus":
		s, watch["password"] = watchedCyrus(t, network.Outside(), users), e2e.Password
	case "dovecot":
		s, watch["password"] = watchedDovecot(t, network.Outside(), "", users), e2e.Password
	default:
		s = watchedDovecot(t, network.Outside(), balanceHints(t, network), users)
		upstream["login"], upstream["master_user"], upstream["master_password"] = "master", "master", e2e.Password
	}
	upstream["address"] = s.address
	for _, name := range users {
		s.deliver(t.Context(), name, 1, func() string { return "old" })
	}
	log := e2e.NewNoticeLog(t, network.Outside())
	settings := e2e.StormSettings(t, socketDatabase(t))
	settings["admin"] = map[string]any{"listen": ":8993", "trusted": []string{"198.18.0.0/15"}}
	settings["events"] = map[string]any{"lease": "1500ms", "retry_base": "50ms", "retry_max": "500ms", "watch_interval": "2s", "watch_connections": 6}
	settings["proxy"] = map[string]any{"local": []string{e2e.User}}
	settings["upstream"], settings["watch"] = map[string]any{"server": upstream}, map[string]any{"": watch}
	settings["webhook"] = map[string]any{"all": log.Table(true, "messages.added", "watch")}
	nodes := (&e2e.Plan{Repair: "2s", Spots: spots, Settings: settings}).Start(t)
	log.AwaitKind(t, len(users), "watch.started")

	var accepted []string
	var attempts atomic.Int64
	subject := func() string { return fmt.Sprint("mail ", attempts.Add(1)) }
	deliver := func(each int) {
		lists := make([][]string, len(users))
		var all sync.WaitGroup
		for i, name := range users {
			all.Go(func() { lists[i] = s.deliver(t.Context(), name, each, subject) })
		}
		all.Wait()
		accepted = append(accepted, slices.Concat(lists...)...)
	}
	awaitAll := func(when string) {
		e2e.Within(t, e2e.Soon, "all mail is reported "+when, func() bool {
			told := map[string]bool{}
			for _, n := range log.Matching(func(e2e.Notice) bool { return true }) {
				told[n.Subject()] = true
			}
			return !slices.ContainsFunc(accepted, func(subject string) bool { return !told[subject] })
		})
	}
	leader := func() (i int) {
		e2e.Within(t, e2e.Soon, "a node leads", func() bool {
			i = slices.IndexFunc(nodes, func(n *node.Node) bool {
				return strings.Contains(e2e.MetricsOf(t, strings.Replace(n.IMAP, ":143", ":8993", 1)), "\nstarling_watch_accounts 4\n")
			})
			return i >= 0
		})
		return i
	}
	address := netip.MustParseAddrPort(s.address)
	var hit int // the node of the present fault
	startHit, heal := func() { e2e.Must(t, nodes[hit].Start(t.Context())) }, func() { e2e.Must(t, network.Lose(nil)) }
	faults := []struct {
		name        string
		server      string // in the small form
		begin, end  func()
		reportsStop bool // until the fault ends
	}{
		{"the leader is killed", "dovecot with OX", func() { hit = leader(); nodes[hit].Kill() }, startHit, false},
		{"the server is killed", "cyrus", func() { s.crash(); e2e.Must(t, s.restart(t.Context())) }, func() {}, false},
		{"a firewall forgets the connections", "dovecot", func() { e2e.Must(t, network.Forget(address)) }, heal, false},
		{"the leader is cut off from the server", "cyrus", func() { e2e.Must(t, network.Separate(address, leader())) }, heal, false},
		{"the nodes are cut off from each other", "dovecot with OX", func() { e2e.Must(t, network.Lose(func(int, int) int { return 100 })) }, heal, false},
		{"all nodes are cut off from the server", "dovecot", func() { e2e.Must(t, network.Separate(address, 0, 1, 2)) }, heal, true},
		{"all nodes are killed", "dovecot with OX", func() {
			for _, n := range nodes {
				n.Kill()
			}
		}, func() {
			for hit = range nodes {
				startHit()
			}
		}, true},
	}
	quarter := max(1, (e2e.WatchMails-1)/(4*len(faults)*len(users))+1) // of a user's mails during one fault
	for _, f := range faults {
		if e2e.WatchMails == 0 && f.server != server {
			continue
		}
		begun := time.Now()
		deliver(quarter)
		var delivering sync.WaitGroup
		delivering.Go(func() { deliver(2 * quarter) })
		f.begin()
		delivering.Wait()
		deliver(quarter)
		delivered := time.Since(begun)
		if !f.reportsStop {
			awaitAll("while " + f.name)
		}
		f.end()
		awaitAll("after " + f.name)
		t.Logf("%s: delivered after %.1f s, reported after %.1f s", f.name, delivered.Seconds(), time.Since(begun).Seconds())
	}
	ids := map[string]string{}
	for _, n := range log.Matching(func(n e2e.Notice) bool { return n.Added != "" }) {
		if subject := n.Subject(); !strings.HasPrefix(subject, "mail ") || ids[subject] != "" || n.Message["arrived"] != true {
			t.Errorf("old, not described, not arrived, or with a second ID: %+v", n)
		}
		ids[n.Subject()] = n.ID
	}
	t.Logf("%d mails accepted, %d reported", len(accepted), len(ids))
}

// balanceHints returns the URL of a load balancer, which passes each hint to one node in turn. If
// Dovecot sent them to a node that is down, each delivery would wait for seconds.
func balanceHints(t *testing.T, network *netns.Network) string {
	var turn atomic.Int64
	server := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		m := network.Machines[turn.Add(1)%int64(len(network.Machines))]
		r.SetURL(&url.URL{Scheme: "http", Host: m.Addr + ":8993"})
	}, ErrorHandler: func(http.ResponseWriter, *http.Request, error) {}}) // the hint is lost
	t.Cleanup(server.Close)
	return server.URL + "/hint"
}

// socketDatabase starts PostgreSQL on a Unix socket, which nodes in all network namespaces can reach.
func socketDatabase(t *testing.T) (dsn string) {
	folder, err := os.MkdirTemp("", "starling-socket")
	e2e.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(folder) })
	e2e.Must(t, os.Chmod(folder, 0o777))
	u, err := url.Parse(e2e.StartPostgres(t, "unix_socket_directories="+folder).URL("postgres"))
	e2e.Must(t, err)
	u.RawQuery, u.Host = url.Values{"host": {folder}, "port": {u.Port()}}.Encode(), ""
	return u.String()
}

// deliver returns when the server has accepted count mails for a user, with their subjects.
func (s watchedServer) deliver(ctx context.Context, user string, count int, subject func() string) (accepted []string) {
	for len(accepted) < count && ctx.Err() == nil {
		send, c, err := s.dial(user)
		if err != nil {
			testwait.Pace(ctx, 50*time.Millisecond)
			continue
		}
		for len(accepted) < count {
			text := subject()
			if send(e2e.Mail(text)) != nil {
				break
			}
			accepted = append(accepted, text)
		}
		c.Close()
	}
	return accepted
}
