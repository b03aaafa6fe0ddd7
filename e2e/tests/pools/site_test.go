//go:build unix

package pools

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const siteNodes = 3

// A site has nodes with a lookup that only routes, in front of two Dovecots with shared storage. Each user
// idles on each node.
type site struct {
	t       *testing.T
	users   []string
	storage string
	servers []*dovecot.Server
	logs    []string
	nodes   []*node.Node
	health  []string // the address of /readyz of each node
	idle    [siteNodes][]*e2e.Raw

	// restarts grows at the beginning and the end of a node's restart, so it is odd meanwhile.
	restarts [siteNodes]atomic.Int32
	mails    atomic.Int32
	senders  sync.WaitGroup

	mu   sync.Mutex
	sent []delivery
}

type delivery struct{ user, subject string }

func startSite(t *testing.T, mode string) *site {
	s := &site{t: t}
	var routes strings.Builder
	for i := range 12 {
		user := fmt.Sprintf("user%d@example.org", i)
		s.users = append(s.users, user)
		fmt.Fprintf(&routes, "%s:::::::proxy=y nopassword=y\n", user)
	}
	addresses, lmtpPort := s.startServers()

	spots := e2e.LoopbackSpots(t, siteNodes)
	for i := range spots {
		s.health = append(s.health, e2e.FreeOn(t, 1))
		spots[i].Settings = node.Settings{"admin": {"listen": s.health[i]}}
	}
	plan := e2e.Plan{Repair: "2s", Spots: spots, Settings: node.Settings{
		"store":  {"kind": "none"},
		"listen": {"lmtp": node.FreePort},
		"auth": {"default_domain": "example.org", "source": []map[string]any{
			{"name": "routes", "kind": "passwd-file", "file": e2e.WriteFile(t, t.TempDir(), "routes", routes.String())},
		}},
		"upstream": {"pool": map[string]any{
			"servers":        addresses,
			"lmtp":           ":" + lmtpPort,
			"tls":            "none",
			"users":          []string{"*"},
			"lookup":         "routes",
			"mode":           mode,
			"keep_separator": true,
		}},
		"director": {"voters": []string{"n1", "n2", "n3"}},
	}}
	s.nodes = plan.Start(t)
	for i := range s.nodes {
		s.awaitReady(i)
		s.connectIdleClients(i)
	}
	return s
}

// startServers returns the IMAP addresses of the Dovecots, and the LMTP port that they have in common.
func (s *site) startServers() (addresses []string, lmtpPort string) {
	shared := sharedFolder(s.t)
	s.storage = filepath.Join(shared, "mail")
	_, lmtpPort, _ = net.SplitHostPort(e2e.FreeOn(s.t, 2))
	for _, host := range []string{"127.0.0.2", "127.0.0.3"} {
		log := filepath.Join(shared, host+".log")
		server := e2e.StartDovecot(s.t, dovecot.Config{
			Host:     host,
			Services: true,
			Trusts:   true,
			NoSync:   true,
			Folder:   s.storage,
			Log:      log,
			Extra:    fmt.Sprintf(siteDovecot, host, lmtpPort),
		}, s.users...)
		addresses = append(addresses, server.IMAP)
		s.servers = append(s.servers, server)
		s.logs = append(s.logs, log)
	}
	return addresses, lmtpPort
}

const siteDovecot = `auth_verbose = yes
service lmtp {
  inet_listener pool {
    address = %s
    port = %s
  }
}
`

func (s *site) awaitReady(i int) {
	e2e.Within(s.t, e2e.Soon, "the node is ready", func() bool { return isReady(s.health[i]) })
}

func (s *site) connectIdleClients(i int) {
	s.idle[i] = nil
	for _, user := range s.users {
		c, err := e2e.IdlingAs(s.nodes[i].IMAP, user)
		e2e.Must(s.t, err)
		s.t.Cleanup(func() { c.Close() })
		s.idle[i] = append(s.idle[i], c)
	}
}

// checkIdleClients fails unless the clients of a node are still connected.
func (s *site) checkIdleClients(i int) {
	for _, c := range s.idle[i] {
		c.Say(s.t, "DONE")
		c.Until(s.t, "c OK")
		e2e.Must(s.t, c.Idle("c"))
	}
}

func (s *site) restart(i int) {
	s.checkIdleClients(i)
	s.restarts[i].Add(1)
	e2e.Must(s.t, s.nodes[i].Close())
	e2e.Must(s.t, s.nodes[i].Start(s.t.Context()))
	s.awaitReady(i)
	s.restarts[i].Add(1)
	s.connectIdleClients(i)
}

// startMail sends a mail a second. stop waits for the last reply.
func (s *site) startMail() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	s.senders.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			s.senders.Go(func() { s.send(s.users[i%len(s.users)]) })
			testwait.Pace(ctx, time.Second)
		}
	})
	return func() {
		cancel()
		s.senders.Wait()
	}
}

// send offers a mail to one node after the other, as an MTA does. Only a restarting node may refuse it.
func (s *site) send(recipients ...string) {
	number := int(s.mails.Add(1))
	subject := fmt.Sprint("mail ", number)
	s.mu.Lock()
	for _, user := range recipients {
		s.sent = append(s.sent, delivery{user, subject})
	}
	s.mu.Unlock()

	for attempt := range siteNodes {
		i := (number + attempt) % siteNodes
		before := s.restarts[i].Load()
		err := rawclient.Deliver(s.nodes[i].LMTP, "Subject: "+subject+"\r\n\r\ntext\r\n", recipients...)
		if err == nil {
			return
		}
		wasRestarting := before%2 == 1 || s.restarts[i].Load() != before
		if !wasRestarting {
			s.t.Errorf("node %d defers %s: %v", i+1, subject, err)
		}
	}
}

func (s *site) maildir(user string) string {
	name, _, _ := strings.Cut(user, "@")
	return filepath.Join(s.storage, name, "Maildir")
}

// pauseStorage makes all deliveries and sessions hang.
func (s *site) pauseStorage(duration time.Duration) {
	locks := s.lockMaildirs(s.users) // first, because a paused session would keep its lock
	for _, server := range s.servers {
		resume := server.PauseSessions()
		defer resume()
	}
	s.unlockAfter(duration, locks)
}

func (s *site) lockMaildirs(users []string) (locks []string) {
	for _, user := range users {
		locks = append(locks, s.lockMaildir(user))
	}
	return locks
}

// unlockAfter removes the locks after a time, in which a mail for everybody arrives.
func (s *site) unlockAfter(duration time.Duration, locks []string) {
	began := time.Now()
	s.senders.Go(func() {
		s.send(s.users...)
		if took := time.Since(began); took < duration {
			s.t.Errorf("a delivery took only %v in a pause of %v", took, duration)
		}
	})
	testwait.Pace(s.t.Context(), duration)
	for _, lock := range locks {
		if err := os.Remove(lock); err != nil {
			s.t.Error(err)
		}
	}
}

// lockMaildir takes Dovecot's own lock, and returns its file.
func (s *site) lockMaildir(user string) string {
	path := filepath.Join(s.maildir(user), "dovecot-uidlist.lock")
	e2e.Within(s.t, e2e.Soon, "the Maildir is locked", func() bool {
		file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
		if err != nil {
			return false
		}
		return file.Close() == nil
	})
	return path
}

var subjectLine = regexp.MustCompile(`(?m)^Subject: (mail \d+)`)

// checkMail fails unless the storage has each mail exactly once.
func (s *site) checkMail() {
	copies := make(map[delivery]int)
	for _, user := range s.users {
		c := e2e.RawSession(s.t, s.nodes[0].IMAP, user, "EXAMINE INBOX")
		for _, response := range c.Command(s.t, "FETCH 1:* BODY.PEEK[HEADER]") {
			if match := subjectLine.FindStringSubmatch(response); match != nil {
				copies[delivery{user, match[1]}]++
			}
		}
	}
	for _, d := range s.sent {
		if copies[d] != 1 {
			s.t.Errorf("%s has %d copies of %s", d.user, copies[d], d.subject)
		}
	}
	s.t.Logf("%d deliveries", len(s.sent))
}
