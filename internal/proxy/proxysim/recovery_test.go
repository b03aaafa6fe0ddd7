package proxysim

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const (
	recoveryUsers    = 30
	recoveryInterval = time.Second // between logins
	// nextTurn is the longest wait for a user who goes first.
	nextTurn = recoveryInterval + time.Second
)

// A recovery is a node with one idle client for each user, whose backend has just returned.
type recovery struct {
	*testing.T
	backend *backend
	node    *node
	idle    []*client
}

func afterRestart(t *testing.T, test func(*recovery)) {
	for _, downtime := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			t.Cleanup(func() { elapse(2 * slowness) }) // until the gates have ended
			t.Log("downtime:", downtime)
			s := &scenario{nodes: 1, dovecot: true, noTrust: true, roundTrip: time.Millisecond, loginInterval: recoveryInterval}
			for user := range recoveryUsers {
				name := fmt.Sprint("user", user)
				s.clients = append(s.clients, profile{secret: secret{kind: password, text: fmt.Sprint("secret", user), user: name}})
			}
			r := &recovery{T: t, backend: newBackend(t, s)}
			r.node = newCluster(t, r.backend).nodes[0]
			for user := range recoveryUsers {
				c := r.logIn(user)
				r.run(c, "SELECT INBOX")
				c.idle()
				r.idle = append(r.idle, c)
			}
			elapse(time.Minute)
			r.backend.restart(downtime)
			elapse(time.Second)
			test(r)
		})
	}
}

func (r *recovery) run(c *client, command string) {
	r.Helper()
	if answer := c.run(command); !strings.HasSuffix(answer, "OK") {
		r.Fatalf("%s: %s", command, answer)
	}
}

func (r *recovery) logIn(user int) *client {
	c := newClient()
	r.node.listener.Offer(c.Conn)
	r.run(c, fmt.Sprintf("LOGIN user%d secret%[1]d", user))
	return c
}

// deliver stores a message at the backend, without a hint.
func (r *recovery) deliver(user int) {
	c := newClient()
	r.backend.server.Offer(c.Conn)
	r.run(c, fmt.Sprintf("LOGIN user%d any", user))
	r.run(c, "APPEND INBOX {13+}\r\nSubject: hi\r\n")
}

func (r *recovery) wantNotified(user int, since time.Time, limit time.Duration) {
	r.Helper()
	lines := r.idle[user].await(0, hasPrefix("* 1 EXISTS"))
	if lines == nil || time.Since(since) > limit {
		r.Errorf("user %d was not notified within %v, and has waited for %v", user, limit, time.Since(since))
	}
}

func TestHintedUsersReconnectFirst(t *testing.T) {
	afterRestart(t, func(r *recovery) {
		for user := 0; user < recoveryUsers; user += 4 {
			r.deliver(user)
			r.node.store.Hint(fmt.Sprint("user", user))
			r.wantNotified(user, time.Now(), nextTurn)
		}
	})
}

func TestWaitingClientsReconnectFirst(t *testing.T) {
	afterRestart(t, func(r *recovery) {
		for i, command := range []string{"NOOP", "NOOP", "NOOP", "SELECT INBOX", "UID SEARCH ALL", "STATUS INBOX (MESSAGES)"} {
			user := 5 * i
			r.deliver(user)
			began := time.Now()
			r.idle[user].done()
			r.run(r.idle[user], command)
			r.idle[user].idle()
			r.wantNotified(user, began, nextTurn)
		}
	})
}

func TestNewsletterDelaysNoLogin(t *testing.T) {
	afterRestart(t, func(r *recovery) {
		began := time.Now()
		r.backend.locked(func() { r.backend.logins = 0 })
		for user := range recoveryUsers {
			r.deliver(user)
			r.node.store.Hint(fmt.Sprint("user", user))
		}
		elapse(time.Second)
		r.logIn(recoveryUsers - 1)
		if took := time.Since(began); took > time.Second+nextTurn {
			r.Errorf("a login has ended after %v", took)
		}

		elapse(5 * recoveryInterval)
		allowed := int(time.Since(began)/recoveryInterval) + 1
		r.backend.locked(func() {
			if r.backend.logins > allowed {
				r.Errorf("%d logins, but the interval allows %d", r.backend.logins, allowed)
			}
		})
		for user := range recoveryUsers {
			r.wantNotified(user, began, (recoveryUsers+5)*recoveryInterval)
		}
	})
}

func TestUnwatchedMailboxesAreCounted(t *testing.T) {
	unwatched := func(usages []upstream.Usage) (n int) {
		for _, u := range usages {
			n += u.Unwatched
		}
		return n
	}
	afterRestart(t, func(r *recovery) {
		store := r.node.store
		elapse(20 * recoveryInterval)
		synctest.Wait() // a login may be due at this instant
		var missing int
		r.backend.locked(func() { missing = recoveryUsers - len(r.backend.gates) })
		got := unwatched(store.Usages())
		if got != missing && got != missing+1 { // one login may be in progress
			r.Errorf("%d mailboxes are unwatched, but %d have no connection", got, missing)
		}
		if queued := store.RateLimited()[backendName]; queued != missing {
			r.Errorf("%d logins are queued, want %d", queued, missing)
		}

		elapse(recoveryUsers * recoveryInterval)
		if unwatched(store.Usages()) > 0 || len(store.RateLimited()) > 0 {
			r.Errorf("in the end: %+v, %v", store.Usages(), store.RateLimited())
		}
	})
}

func TestHintAfterBackendHasHung(t *testing.T) {
	afterRestart(t, func(r *recovery) {
		const hang = 40 * time.Second
		r.backend.locked(func() { r.backend.beforeCommand["EXAMINE"] = func() { elapse(hang) } })
		r.node.store.Hint("user0")
		elapse(hang + 2*nextTurn)
		for user := range recoveryUsers {
			r.deliver(user)
			r.node.store.Hint(fmt.Sprint("user", user))
			r.wantNotified(user, time.Now(), nextTurn)
		}
		r.backend.locked(func() {
			if len(r.backend.beforeCommand) > 0 {
				r.Error("no command has hung")
			}
		})
	})
}
