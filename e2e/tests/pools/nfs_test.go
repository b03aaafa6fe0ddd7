//go:build linux

package pools

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/nfs"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// longCaches are the mount options of Dovecot's manual. The guide's acdirmax=1 would hide an early return.
const longCaches = "hard,nordirplus,actimeo=60"

// withoutUserExpiry is release 0.14.0.
const withoutUserExpiry = "e824d4e9"

// leavingHangingServer is release 0.15.0.
const leavingHangingServer = "034d9367"

// An nfsPool is a node in front of two Dovecots on NFS.
type nfsPool struct {
	*nfs.Site
	t    *testing.T
	node *node.Node

	mu   sync.Mutex
	sent map[string][]string // the subjects of each user's accepted mail
}

// onNFS runs a test with each version of NFS.
func onNFS(t *testing.T, binary func(*testing.T) string, test func(*nfsPool)) {
	if os.Getenv("STARLING_NFS") == "" {
		t.Skip("it takes minutes: run make test-nfs")
	}
	t.Parallel()
	for _, version := range []string{"3", "4.1"} {
		t.Run("NFSv"+version, func(t *testing.T) {
			t.Parallel()
			test(startNFSPool(t, binary(t), version))
		})
	}
}

func thisRelease(*testing.T) string { return e2e.Binary }

func startNFSPool(t *testing.T, binary, version string) *nfsPool {
	site, err := nfs.Start(t.Context(), version, longCaches)
	e2e.Must(t, err)
	t.Cleanup(func() { e2e.Must(t, site.Close()) })
	p := &nfsPool{Site: site, t: t, sent: map[string][]string{}}
	p.node, err = node.New(binary, t.TempDir(), node.Settings{
		"store":  {"kind": "none"},
		"auth":   {"default_domain": "example.org"},
		"listen": {"lmtp": node.FreePort},
		"upstream": {"pool": map[string]any{
			"servers": []string{p.address(0), p.address(1)}, "users": []string{"*"},
			"tls": "none", "plaintext": true, "lmtp": ":24", "keep_separator": true,
		}},
	})
	e2e.Must(t, err)
	e2e.Serve(t, p.node)
	return p
}

func (p *nfsPool) address(server int) string { return p.Servers[server].Host + ":143" }

func (p *nfsPool) upstream(args ...string) string {
	return e2e.Administer(p.t, p.node, "", append([]string{"upstream"}, args...)...)
}

// usersOf returns users whose own server is this one.
func (p *nfsPool) usersOf(server, count int) (users []string) {
	for i := 0; len(users) < count; i++ {
		user := fmt.Sprint("user", i)
		if p.serverOf(user) == p.Servers[server] {
			users = append(users, user)
		}
	}
	return users
}

// deliver repeats a new mail until it is accepted, as an MTA does.
func (p *nfsPool) deliver(user string) {
	p.mu.Lock()
	subject := fmt.Sprint("mail", len(p.sent[user]))
	p.sent[user] = append(p.sent[user], subject)
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(p.t.Context(), e2e.TestTimeout)
	defer cancel()
	for {
		err := rawclient.Deliver(p.node.LMTP, "Subject: "+subject+"\r\n\r\ntext\r\n", user+"@example.org")
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			p.t.Errorf("%s for %s: %v", subject, user, err)
			return
		}
		testwait.Pace(ctx, 3*time.Second)
	}
}

// rotateIndexLog delivers mail until Dovecot has begun a new index log.
func (p *nfsPool) rotateIndexLog(user string) {
	before, err := p.IndexLog(user)
	e2e.Must(p.t, err)
	e2e.Within(p.t, e2e.Soon, "the index log is rotated", func() bool {
		p.deliver(user)
		now, err := p.IndexLog(user)
		e2e.Must(p.t, err)
		return now != before
	})
}

var dovecotHarm = regexp.MustCompile(`.*([Cc]orrupt|Stale|Panic|rebuild|Broken|was recreated).*`)

// serverOf returns the server of a user's next login.
func (p *nfsPool) serverOf(user string) *nfs.Machine {
	if strings.Contains(p.upstream("map", user), p.address(0)) {
		return p.Servers[0]
	}
	return p.Servers[1]
}

// harm describes the mail that is lost or doubled, and the damage that Dovecot has logged.
func (p *nfsPool) harm() (lost, other []string) {
	for user, subjects := range p.sent {
		const fetch = "sync; echo 3 >/proc/sys/vm/drop_caches; doveadm -c /etc/dovecot.conf fetch -u %s hdr.subject mailbox INBOX"
		listing, err := p.serverOf(user).Run(fmt.Sprintf(fetch, user))
		e2e.Must(p.t, err)
		copies := map[string]int{}
		for word := range strings.FieldsSeq(listing) {
			copies[word]++
		}
		for _, subject := range subjects {
			if copies[subject] == 0 {
				lost = append(lost, user+" "+subject)
			}
			if copies[subject] > 1 {
				other = append(other, user+" has "+subject+" twice")
			}
		}
	}
	for _, server := range p.Servers {
		log, err := server.DovecotLog()
		e2e.Must(p.t, err)
		other = append(other, dovecotHarm.FindAllString(log, -1)...)
	}
	return lost, other
}

func (p *nfsPool) expectNoHarm() {
	if lost, other := p.harm(); len(lost)+len(other) > 0 {
		p.t.Errorf("lost: %q; other harm: %q", lost, other)
	}
}

// drainBriefly takes the first server out for a few seconds, in which the other one rotates a user's index log.
func (p *nfsPool) drainBriefly() {
	user := p.usersOf(0, 1)[0]
	p.deliver(user)
	p.rotateIndexLog(user) // only from now on does Dovecot keep a main index
	p.deliver(user)
	p.upstream("drain", p.address(0))
	p.rotateIndexLog(user)
	p.upstream("up", p.address(0))
	for range 3 {
		p.deliver(user)
	}
}

func TestNFSComeback(t *testing.T) {
	onNFS(t, thisRelease, func(p *nfsPool) {
		p.drainBriefly()
		p.expectNoHarm()
	})
}

// TestNFSComebackControl shows that TestNFSComeback provokes the loss.
func TestNFSComebackControl(t *testing.T) {
	older := func(t *testing.T) string { return e2e.BuildRelease(t, withoutUserExpiry) }
	onNFS(t, older, func(p *nfsPool) {
		p.drainBriefly()
		if lost, other := p.harm(); len(lost) == 0 {
			p.t.Errorf("an early return has lost no mail; other harm: %q", other)
		}
	})
}

// TestNFSOutage: with its grace period, the NFS server is away for longer than a delivery may hang.
func TestNFSOutage(t *testing.T) {
	const outage = 100 * time.Second
	onNFS(t, thisRelease, func(p *nfsPool) {
		users := append(p.usersOf(0, 6), p.usersOf(1, 6)...)
		for _, user := range users {
			p.deliver(user)
		}
		p.Filer.PowerOff()
		var senders sync.WaitGroup
		for _, user := range users {
			senders.Go(func() {
				p.deliver(user)
				p.deliver(user)
			})
			testwait.Pace(p.t.Context(), time.Second) // so that one server is judged before the other
		}
		testwait.Pace(p.t.Context(), outage)
		err := p.StartFiler(p.t.Context())
		senders.Wait()
		e2e.Must(p.t, err)
		if strings.Contains(p.node.Log(), "a user leaves a failing server") {
			p.t.Error("a user has failed over to a server that hangs too")
		}
		p.expectNoHarm()
	})
}

// hangAlone lets only the first server lose the NFS server for over three minutes, while each of its users gets
// two mails. It reports whether a user has moved.
func (p *nfsPool) hangAlone() (hasMoved bool) {
	const secondMail, outage = 140 * time.Second, 195 * time.Second
	users := p.usersOf(0, 8)
	for _, user := range users {
		p.deliver(user)
	}
	// If the second server was slow to answer its first probe, usersOf has taken some of its users.
	users = slices.DeleteFunc(users, func(user string) bool { return p.serverOf(user) != p.Servers[0] })
	logBefore, err := p.Servers[1].DovecotLog()
	e2e.Must(p.t, err)
	restore, err := p.Filer.CutOff(p.Servers[0])
	e2e.Must(p.t, err)
	var senders sync.WaitGroup
	for _, pause := range []time.Duration{secondMail, outage - secondMail} {
		for _, user := range users {
			senders.Go(func() { p.deliver(user) })
		}
		testwait.Pace(p.t.Context(), pause)
	}
	log, logErr := p.Servers[1].DovecotLog()
	err = restore()
	senders.Wait()
	e2e.Must(p.t, errors.Join(err, logErr))
	return strings.Count(log, "saved mail") > strings.Count(logBefore, "saved mail")
}

func TestNFSAlone(t *testing.T) {
	onNFS(t, thisRelease, func(p *nfsPool) {
		if p.hangAlone() {
			p.t.Error("a user has failed over from a server that may still store a mail")
		}
		p.expectNoHarm()
	})
}

// TestNFSAloneControl shows that TestNFSAlone provokes a failover.
func TestNFSAloneControl(t *testing.T) {
	older := func(t *testing.T) string { return e2e.BuildRelease(t, leavingHangingServer) }
	onNFS(t, older, func(p *nfsPool) {
		if !p.hangAlone() {
			p.t.Error("no user has moved")
		}
	})
}
