//go:build unix

package proxy

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestProxyIdle runs 300 clients in IDLE with 50 mailboxes on three nodes. When the pools have closed
// their unused connections, each node must have only one for each user. All six clients of a mailbox
// must learn of its changes.
func TestProxyIdle(t *testing.T) {
	const users, nodes, clientsPerUser, pool = 50, 3, 6, 2
	const kept = users * nodes
	// Dovecot's processes without an inotify instance check mailboxes only every 30 seconds.
	restore, err := dovecot.RaiseInotify(users * 20)
	if err != nil && (!e2e.Strict() || os.Getuid() != 0) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(restore)
	var names []string
	for i := range users {
		names = append(names, fmt.Sprintf("user%d@example.org", i))
	}
	f := e2e.StartProxies(t, nodes, dovecot.Config{}, map[string]any{"connections": pool, "max_idle": "1s", "login_burst": 1000}, nil, names...)
	// Create all mailboxes first. If several Dovecot processes create one at the same time, some of
	// them never notice new mail in it.
	for _, err := range inParallel(users, func(i int) error {
		c, err := e2e.IdlingAs(f.Upstream.IMAP, names[i])
		if err == nil {
			c.Close()
		}
		return err
	}) {
		t.Fatal(err)
	}
	clients := make([]*e2e.RawConn, users*clientsPerUser)
	done := make(chan []error)
	go func() {
		done <- inParallel(len(clients), func(i int) (err error) {
			clients[i], err = e2e.IdlingAs(f.Nodes[i%nodes].IMAP, names[i/clientsPerUser])
			return err
		})
	}()
	most := 0
	for waiting := true; waiting; {
		most = max(most, f.Connections(t))
		select {
		case errs := <-done:
			for _, err := range errs {
				t.Fatal(err)
			}
			waiting = false
		default:
			testwait.Pace(t.Context(), 20*time.Millisecond)
		}
	}
	defer func() {
		for _, c := range clients {
			c.Close()
		}
	}()
	if limit := users + (pool+1)*kept; most > limit {
		t.Errorf("%d connections during the logins, but watchers, pools and logins may have only %d", most, limit)
	}
	e2e.Within(t, 2*e2e.Soon, "only one connection for each user and node", func() bool { return f.Connections(t) <= kept })
	t.Logf("%d clients, %d connections to the upstream, %d during the logins", len(clients), f.Connections(t), most)
	e2e.Within(t, e2e.Soon, "one connection for each user and node, according to doveadm", func() bool { return f.Who(t) == kept })

	for i := 0; i < users; i += 10 {
		f.Doveadm(t, e2e.Mail("direct"), "save", names[i])
	}
	for i := 0; i < users; i += 10 {
		for k := range clientsPerUser {
			clients[i*clientsPerUser+k].Expect(t, e2e.Soon, "* 1 EXISTS", "")
		}
	}
	e2e.Within(t, 2*e2e.Soon, "only one connection for each user and node after new mail", func() bool { return f.Connections(t) <= kept })

	// One connection to the backend watches each mailbox until the last client has left. So a
	// single remaining client must still be notified.
	for i, c := range clients {
		if i%clientsPerUser != 0 {
			c.Close()
		}
	}
	for i := 0; i < users; i += 20 { // every second mailbox of those with a message
		f.Doveadm(t, e2e.Mail("direct again"), "save", names[i])
	}
	for i := 0; i < users; i += 20 {
		clients[i*clientsPerUser].Expect(t, e2e.Soon, "* 2 EXISTS", "")
	}
	for _, c := range clients {
		c.Close()
	}
	e2e.Within(t, 2*e2e.Soon, "no connection to the upstream when all clients have left", func() bool { return f.Connections(t) == 0 })
}

// inParallel calls f with 0 to n-1, several at a time, and returns the errors.
func inParallel(n int, f func(i int) error) (errs []error) {
	const workers = 8
	var mu sync.Mutex
	var wg sync.WaitGroup
	for worker := range workers {
		wg.Go(func() {
			for i := worker; i < n; i += workers {
				if err := f(i); err != nil {
					mu.Lock()
					errs = append(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return errs
}
