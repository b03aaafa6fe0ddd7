//go:build unix

package pools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A poolLab has Dovecots that share their mail, nodes in front of them, and users who are busy on all
// nodes. Each user has two clients, with different names. At the end, the servers' own logs must show no
// user on two servers.
type poolLab struct {
	t         *testing.T
	users     []string
	lease     time.Duration
	servers   []*dovecot.Server
	addresses []string // of servers
	observer
	plan   e2e.Plan
	nodes  []*node.Node
	health []string // the address of /readyz of each node

	// balanced means that clients use only ready nodes. Otherwise they use all.
	balanced bool
	ready    [3]atomic.Bool
	failures reasons
	// onLogin, if set before work, gets the node and the beginning of each successful login.
	onLogin func(node int, begun time.Time)

	mu      sync.Mutex
	worked  map[string]time.Time // for each client, when its last successful attempt began
	longest time.Duration        // of all waits since the last step
}

// newPoolLab starts the servers on a host, and prepares the plan for the nodes. They wait for a slow
// server as long as the test does. With STARLING_SOAK they have the default times.
func newPoolLab(t *testing.T, host string, servers int, spots []e2e.Spot) *poolLab {
	if os.Getuid() != 0 {
		t.Skip("Dovecot must be started by root")
	}
	l := &poolLab{t: t, worked: map[string]time.Time{}}
	l.lease = 5 * time.Second // on a busy machine, ending connections needs a part of the lease
	if e2e.Soak() > 0 {
		l.lease = 10 * time.Second
	}
	users := 12
	if testing.Short() {
		users = 6
	}
	for i := range users {
		l.users = append(l.users, fmt.Sprint("user", i))
	}
	shared := sharedFolder(t)
	for i := range servers {
		log := e2e.WriteFile(t, shared, fmt.Sprintf("log%d", i), "")
		e2e.Must(t, os.Chmod(log, 0o666)) // see logDirectly
		d := e2e.StartDovecot(t, dovecot.Config{
			Master: "master",
			NoSync: true,
			Host:   host,
			Folder: filepath.Join(shared, "mail"),
			Log:    log,
			Extra:  logDirectly,
		}, l.users...)
		l.servers = append(l.servers, d)
		l.addresses = append(l.addresses, d.IMAP)
		l.logs = append(l.logs, log)
	}
	pool := map[string]any{
		"servers":      l.addresses,
		"tls":          "none",
		"plaintext":    true,
		"users":        []string{"*"},
		"strip_domain": true,
		"trust":        "1s",
	}
	for i := range spots {
		address := e2e.FreeOn(t, 1)
		if spots[i].Host != nil {
			address = spots[i].Host.Addr + ":8993"
		}
		l.health, spots[i].Settings = append(l.health, address), node.Settings{"admin": {"listen": address, "trusted": []string{"127.0.0.0/8", "198.18.0.0/15"}}}
	}
	l.plan = e2e.Plan{Repair: "2s", Spots: spots, Settings: node.Settings{
		"store":    {"kind": "none"},
		"auth":     {"default_domain": "example.org"},
		"imap":     {"plaintext_auth": "always", "max_per_user": 1000, "max_per_address": 10000},
		"upstream": {"pool": pool},
		"director": {"voters": []string{"n1", "n2", "n3"}, "lease": l.lease.String(), "pause": "1s"},
	}}
	l.setTimeouts(map[string]string{
		"dial_timeout":  e2e.Soon.String(),
		"login_timeout": e2e.Soon.String(),
		"check_timeout": e2e.Soon.String(),
		"login_wait":    e2e.Soon.String(),
		"backoff_max":   "1s",
	})
	return l
}

// sharedFolder returns a temporary directory for Dovecot's users, who cannot enter the parents of
// t.TempDir.
func sharedFolder(t *testing.T) string {
	folder, err := os.MkdirTemp("", "pool")
	e2e.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(folder) })
	e2e.Must(t, os.Chmod(folder, 0o755))
	return folder
}

// setTimeouts changes settings of the pool in the plan, unless this is a soak test.
func (l *poolLab) setTimeouts(timeouts map[string]string) {
	if e2e.Soak() > 0 {
		return
	}
	pool := l.plan.Settings["upstream"]["pool"].(map[string]any)
	for key, value := range timeouts {
		pool[key] = value
	}
}

// isReady asks a node as a load balancer does.
func isReady(address string) bool {
	answer, err := (&http.Client{Timeout: time.Second}).Get("http://" + address + "/readyz")
	if err != nil {
		return false
	}
	answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

func (l *poolLab) awaitReady(i int) {
	l.t.Helper()
	e2e.Within(l.t, e2e.Soon, fmt.Sprintf("node %d is ready", i+1), func() bool { return isReady(l.health[i]) })
}

// work lets the clients work until the test ends. secondNames are formats for the names of second clients.
func (l *poolLab) work(secondNames ...string) {
	ctx := l.t.Context()
	var clients sync.WaitGroup
	for i := range l.nodes {
		l.awaitReady(i)
		clients.Go(func() {
			for ; ctx.Err() == nil; testwait.Pace(ctx, 200*time.Millisecond) {
				l.ready[i].Store(isReady(l.health[i]))
			}
		})
	}
	for i, user := range l.users {
		clients.Go(func() { l.client(ctx, user) })
		clients.Go(func() { l.client(ctx, fmt.Sprintf(secondNames[i%len(secondNames)], user)) })
	}
	l.t.Cleanup(func() {
		clients.Wait()
		if n := l.check(l.t); n < len(l.users) {
			l.t.Errorf("the servers have logged only %d logins", n)
		}
	})
	l.step("work", func() error { return nil })
}

func (l *poolLab) client(ctx context.Context, name string) {
	for waiting := time.Now(); ctx.Err() == nil; {
		i, begun := rand.N(len(l.nodes)), time.Now()
		if l.balanced && !l.ready[i].Load() {
			testwait.Pace(ctx, 10*time.Millisecond)
			continue
		}
		err := useMail(ctx, l.nodes[i].IMAP, name, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.worked[name], l.longest = begun, max(l.longest, time.Since(waiting))
			if l.onLogin != nil {
				l.onLogin(i, begun)
			}
		})
		if err == nil {
			waiting = time.Now()
		} else if ctx.Err() == nil {
			l.failures.add(err)
			testwait.Pace(ctx, 200*time.Millisecond)
		}
	}
}

// awaitWork waits until so many clients have logged in again and stored a message.
func (l *poolLab) awaitWork(what string, clients int) {
	l.t.Helper()
	since := time.Now()
	e2e.Within(l.t, e2e.Soon, what+": users can work", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		n := 0
		for _, at := range l.worked {
			if at.After(since) {
				n++
			}
		}
		return n >= clients
	})
}

func (l *poolLab) awaitAll(what string) {
	l.t.Helper()
	l.awaitWork(what, 2*len(l.users))
}

// step lets something happen, waits until all clients work, and logs the longest wait of a client for a
// login and a stored message (docs/guides/server-pools.md). It returns the reasons of all failures.
func (l *poolLab) step(what string, event func() error) map[string]int {
	l.t.Helper()
	begun := time.Now()
	if err := event(); err != nil {
		l.t.Fatalf("%s: %v", what, err)
	}
	l.awaitAll(what)
	l.mu.Lock()
	defer l.mu.Unlock()
	failures := l.failures.reset()
	l.t.Logf("%s: %.1f s, longest wait %.1f s, failures: %v", what, time.Since(begun).Seconds(), l.longest.Seconds(), failures)
	l.longest = 0
	return failures
}

// unnoticed is like step, for an event in which no login is refused, and the sessions of one node stay.
func (l *poolLab) unnoticed(what string, stays int, event func() error) {
	l.t.Helper()
	sessions := l.sessions(stays)
	for why, n := range l.step(what, event) {
		if strings.HasPrefix(why, "UNAVAILABLE") && !strings.Contains(why, "shutting down") {
			l.t.Errorf("%s: %d times %s", what, n, why)
		}
	}
	for _, c := range sessions {
		_, err := c.Select("INBOX", nil).Wait()
		if err := errors.Join(err, c.Logout().Wait()); err != nil {
			l.t.Errorf("%s: a session has ended: %v", what, err)
		}
	}
}

// sessions logs all users in on a node.
func (l *poolLab) sessions(i int) []*imapclient.Client {
	l.t.Helper()
	list := make([]*imapclient.Client, len(l.users))
	logins := make([]*imapclient.Command, len(l.users))
	for j, name := range l.users {
		c, err := imapclient.DialInsecure(l.nodes[i].IMAP, nil)
		e2e.Must(l.t, err)
		l.t.Cleanup(func() { c.Close() })
		list[j], logins[j] = c, c.Login(name, e2e.Password)
	}
	for _, login := range logins {
		e2e.Must(l.t, login.Wait())
	}
	return list
}

// upstream runs "imapd upstream" on a node.
func (l *poolLab) upstream(i int, args ...string) error {
	_, err := l.nodes[i].Run(l.t.Context(), "", append([]string{"upstream"}, args...)...)
	return err
}

// restart restarts a node, and waits until it is ready.
func (l *poolLab) restart(i int) error {
	if err := errors.Join(l.nodes[i].Close(), l.nodes[i].Start(l.t.Context())); err != nil {
		return err
	}
	l.awaitReady(i)
	return nil
}

// reload changes a line of a node's configuration, and waits until the node has read it.
func (l *poolLab) reload(i int, key, value string) error {
	n := l.nodes[i]
	text, err := os.ReadFile(n.ConfigFile)
	if err != nil {
		return err
	}
	const done = "the configuration is reloaded"
	before := strings.Count(n.Log(), done)
	text = regexp.MustCompile(`(?m)^\s*`+key+` = .*$`).ReplaceAll(text, []byte(key+" = "+value))
	if err := errors.Join(os.WriteFile(n.ConfigFile, text, 0o600), n.Signal(syscall.SIGHUP)); err != nil {
		return err
	}
	e2e.Within(l.t, e2e.Soon, done, func() bool { return strings.Count(n.Log(), done) > before })
	return nil
}

// awaitStatus waits until "imapd upstream status" fails with this text, or succeeds if it is empty.
func (l *poolLab) awaitStatus(i int, text string) {
	l.t.Helper()
	e2e.Within(l.t, e2e.Soon, "the status says "+cmp.Or(text, "that all is well"), func() bool {
		err := l.upstream(i, "status")
		return (err == nil) == (text == "") && strings.Contains(fmt.Sprint(err), text)
	})
}

// reasons counts failures by their cause.
type reasons struct {
	mu    sync.Mutex
	count map[string]int
}

// reset returns the counts since the last call.
func (r *reasons) reset() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := r.count
	r.count = nil
	return count
}

func (r *reasons) add(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == nil {
		r.count = map[string]int{}
	}
	why := "connection ended"
	if refused, ok := errors.AsType[*imap.Error](err); ok {
		why = string(refused.Code) + " " + refused.Text
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		why = "node is down"
	}
	r.count[why]++
}

// useMail logs in, adds a message, calls working, and waits for a while. If the server then ends the
// connection with BYE, this is no error.
func useMail(ctx context.Context, address, name string, working func()) error {
	c, err := imapclient.DialInsecure(address, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := c.Login(name, e2e.Password).Wait(); err != nil {
		return err
	}
	if _, err := c.Select("INBOX", nil).Wait(); err != nil {
		return err
	}
	text := "Subject: hello\r\n\r\nhello\r\n"
	add := c.Append("INBOX", int64(len(text)), nil)
	add.Write([]byte(text))
	add.Close()
	if _, err := add.Wait(); err != nil {
		return err
	}
	working()
	testwait.Pace(ctx, time.Duration(rand.IntN(1000))*time.Millisecond)
	c.Store(imap.SeqSetNum(1), &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagSeen}}, nil).Close()
	c.Logout().Wait()
	return nil
}
