//go:build linux

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/cyrus"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/relay"
)

// A watchedServer is the upstream of TestWatchFaults.
type watchedServer struct {
	address string // for the nodes
	deliver func(user, text string) error
	crash   func()
	restart func(context.Context) error
}

func watchedDovecot(t *testing.T, host, hints string, users []string) watchedServer {
	d := startUpstream(t, dovecot.Config{Host: host, Services: true, Metadata: true, Master: "master", Hints: hints}, users...)
	for _, name := range users {
		annotate(t, d, name, name)
	}
	return watchedServer{d.IMAP, func(user, text string) error {
		l, err := dialLMTP(d.LMTP)
		if err != nil {
			return err
		}
		defer l.Close()
		return l.deliverTo(user, text)
	}, func() { d.Crash() }, d.Restart}
}

func watchedCyrus(t *testing.T, host string, users []string) watchedServer {
	c, err := cyrus.Start(t.Context(), cyrus.Config{Users: users, Password: password})
	if errors.Is(err, cyrus.ErrMissing) && !strict() {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { c.Close() })
	r, err := relay.Listen(host, c.IMAP, relay.Faults{})
	must(t, err)
	t.Cleanup(func() { r.Close() })
	return watchedServer{r.Addr(), func(user, text string) error {
		client, err := imapclient.DialInsecure(c.IMAP, nil)
		if err != nil {
			return err
		}
		defer client.Close()
		if err := client.Login(user, password).Wait(); err != nil {
			return err
		}
		cmd := client.Append("INBOX", int64(len(text)), nil)
		_, err = cmd.Write([]byte(text))
		err = cmp.Or(err, cmd.Close())
		_, waitErr := cmd.Wait()
		return cmp.Or(err, waitErr)
	}, func() { must(t, c.Crash()) }, c.Restart}
}

// TestWatchFaults delivers mail to a server while the three nodes that watch it, and the server itself,
// are killed and cut off. Each mail must be reported under one ID, and no old one. Half of the accounts
// are watched by IDLE. STARLING_WATCH_MAILS sets the number of mails.
func TestWatchFaults(t *testing.T) {
	mails, _ := strconv.Atoi(cmp.Or(os.Getenv("STARLING_WATCH_MAILS"), "70"))
	for _, server := range []string{"dovecot", "dovecot with OX", "cyrus"} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			watchFaults(t, server, mails)
		})
	}
}

func watchFaults(t *testing.T, server string, mails int) {
	network, spots := apart(t, 3)
	users := []string{"u0", "u1", "u2", "u3"}
	upstream := map[string]any{"tls": "none", "plaintext": true, "users": []string{"*"}, "keepalive_timeout": "3s", "dial_timeout": "1s", "backoff_max": "500ms"}
	watch := map[string]any{"users": users}
	var s watchedServer
	switch server {
	case "cyrus":
		s, watch["password"] = watchedCyrus(t, network.Outside(), users), password
	case "dovecot":
		s, watch["password"] = watchedDovecot(t, network.Outside(), "", users), password
	default:
		s = watchedDovecot(t, network.Outside(), "http://"+network.Machines[1].Addr+":8993/hint", users)
		upstream["login"], upstream["master_user"], upstream["master_password"] = "master", "master", password
	}
	upstream["address"] = s.address
	for _, name := range users {
		must(t, s.deliver(name, mail("old")))
	}
	log := newNoticeLog(t, network.Outside())
	settings := stormSettings(t, socketDatabase(t))
	settings["admin"] = map[string]any{"listen": ":8993", "trusted": []string{"198.18.0.0/15"}}
	settings["events"] = map[string]any{"lease": "1500ms", "retry_base": "50ms", "retry_max": "500ms", "watch_interval": "2s", "watch_connections": 6}
	settings["proxy"] = map[string]any{"local": []string{user}}
	settings["upstream"], settings["watch"] = map[string]any{"server": upstream}, map[string]any{"": watch}
	settings["webhook"] = map[string]any{"all": log.table(true, "messages.added", "watch")}
	nodes := (&plan{repair: "2s", spots: spots, settings: settings}).start(t)
	log.awaitKind(t, len(users), "watch.started")

	var accepted []string
	attempts := 0
	deliver := func(count int) {
		for count += len(accepted); len(accepted) < count && t.Context().Err() == nil; attempts++ {
			subject := fmt.Sprint("mail ", attempts)
			if s.deliver(users[attempts%len(users)], mail(subject)) == nil {
				accepted = append(accepted, subject)
			} else {
				pause(t.Context(), 50*time.Millisecond)
			}
		}
	}
	awaitAll := func(when string) {
		within(t, soon, "all mail is reported "+when, func() bool {
			told := map[string]bool{}
			for _, n := range log.matching(func(notice) bool { return true }) {
				told[n.subject()] = true
			}
			return !slices.ContainsFunc(accepted, func(subject string) bool { return !told[subject] })
		})
	}
	leader := func() (i int) {
		within(t, soon, "a node leads", func() bool {
			i = slices.IndexFunc(nodes, func(n *node.Node) bool {
				return strings.Contains(metricsOf(t, strings.Replace(n.IMAP, ":143", ":8993", 1)), "\nstarling_watch_accounts 4\n")
			})
			return i >= 0
		})
		return i
	}
	address := netip.MustParseAddrPort(s.address)
	var hit int // the node of the present fault
	startHit, heal := func() { must(t, nodes[hit].Start(t.Context())) }, func() { must(t, network.Lose(nil)) }
	faults := []struct {
		name        string
		begin, end  func()
		reportsStop bool // until the fault ends
	}{
		{"the leader is killed", func() { hit = leader(); nodes[hit].Kill() }, startHit, false},
		{"the server is killed", func() { s.crash(); must(t, s.restart(t.Context())) }, func() {}, false},
		{"a firewall forgets the connections", func() { must(t, network.Forget(address)) }, heal, false},
		{"the leader is cut off from the server", func() { must(t, network.Separate(address, leader())) }, heal, false},
		{"the nodes are cut off from each other", func() { must(t, network.Lose(func(int, int) int { return 100 })) }, heal, false},
		{"all nodes are cut off from the server", func() { must(t, network.Separate(address, 0, 1, 2)) }, heal, true},
		{"all nodes are killed", func() {
			for _, n := range nodes {
				n.Kill()
			}
		}, func() {
			for hit = range nodes {
				startHit()
			}
		}, true},
	}
	for i, f := range faults {
		count, begun := mails*(i+1)/len(faults)-len(accepted), time.Now()
		deliver(count / 4)
		var delivering sync.WaitGroup
		delivering.Go(func() { deliver(count / 2) })
		f.begin()
		delivering.Wait()
		if deliver(count - count/4 - count/2); !f.reportsStop {
			awaitAll("while " + f.name)
		}
		f.end()
		awaitAll("after " + f.name)
		t.Logf("%s: %v", f.name, time.Since(begun).Round(time.Millisecond))
	}
	ids := map[string]string{}
	for _, n := range log.matching(func(n notice) bool { return n.Added != "" }) {
		if subject := n.subject(); !strings.HasPrefix(subject, "mail ") || ids[subject] != "" || n.Message["arrived"] != true {
			t.Errorf("old, not described, not arrived, or with a second ID: %+v", n)
		}
		ids[n.subject()] = n.ID
	}
	t.Logf("%d mails accepted, %d reported", len(accepted), len(ids))
}

// socketDatabase starts PostgreSQL on a Unix socket, which nodes in all network namespaces can reach.
func socketDatabase(t *testing.T) (dsn string) {
	folder, err := os.MkdirTemp("", "starling-socket")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(folder) })
	must(t, os.Chmod(folder, 0o777))
	u, err := url.Parse(startPostgres(t, "unix_socket_directories="+folder).URL("postgres"))
	must(t, err)
	u.RawQuery, u.Host = url.Values{"host": {folder}, "port": {u.Port()}}.Encode(), ""
	return u.String()
}
