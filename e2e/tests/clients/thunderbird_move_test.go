//go:build unix

package clients

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/internal/config"
)

const (
	// slowLink is the rate of responses, in bytes a second. Each mailBatch then outlasts the time for repeatable work.
	slowLink = 400_000
	// reconnectLimit is the time from the end of an operation until Thunderbird shows new mail.
	reconnectLimit = 15 * time.Second
)

// A mailBatch is the mail of one move. The many mails overflow the socket buffers, and the large one may not.
type mailBatch struct {
	name        string
	count, size int
}

var mailBatches = []mailBatch{{"many", 150, 80_000}, {"large", 1, 4_000_000}}

// TestThunderbirdLocalMove: an operation meets Thunderbird while it moves mail to a local folder over a slow link.
// Each mail must be in that folder afterwards, or still on the server.
func TestThunderbirdLocalMove(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	e2e.Need(t, "python3", "thunderbird")
	for _, mode := range []string{config.ModeTrack, config.ModeRelay} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			site := startProxySite(t, mode, "30s")
			site.useTLS = true
			site.lead(site.serving)
			u := startMovingUser(t, &site.balancer, site.serving.CertFile)
			for _, operation := range []siteOperation{
				{"stop", (*proxySite).stopNode},
				{"drain", (*proxySite).drainNode},
				{"reload", (*proxySite).reloadNode},
				{"upstream", (*proxySite).drainServer},
				{"migration", (*proxySite).migrateUser},
			} {
				t.Run(operation.name, func(t *testing.T) {
					site.t = t
					for _, batch := range mailBatches {
						batch.name = operation.name + "-" + batch.name
						u.moveDuring(t, batch, func() string { return site.home.IMAP }, func() { operation.run(site) })
					}
				})
			}
		})
	}
	t.Run("store", func(t *testing.T) {
		t.Parallel()
		t.Run("stop", func(t *testing.T) {
			n := e2e.StartNode(t, nil)
			link := &balancer{awaitsTarget: true}
			link.target.Store(n.IMAPS)
			link.listen(t)
			u := startMovingUser(t, link, n.CertFile)
			for _, batch := range mailBatches {
				u.moveDuring(t, batch, func() string { return n.IMAP }, func() {
					e2e.Must(t, n.Close())
					e2e.Must(t, n.Start(t.Context()))
				})
			}
		})
	})
}

// A movingUser works with the Thunderbird of e2e/thunderbird/localmove.py.
type movingUser struct {
	*thunderbirdScript
	link *balancer
}

func startMovingUser(t *testing.T, link *balancer, certificate string) *movingUser {
	link.rate.Store(slowLink)
	script := startThunderbirdScript(t, "localmove.py", e2e.Port(link.address), e2e.User, e2e.Password, certificate)
	script.call(nil, "connect")
	return &movingUser{script, link}
}

// moveDuring runs an operation during a move. home returns the address of the server that has the user's mail.
func (u *movingUser) moveDuring(t *testing.T, batch mailBatch, home func() string, operation func()) {
	u.t = t
	var subjects []string
	c := e2e.LoginAt(t, home(), e2e.User)
	for i := range batch.count {
		subjects = append(subjects, fmt.Sprint(batch.name, ".", i))
		e2e.Append(t, c, "INBOX", incompressibleMail(subjects[i], batch.size))
	}
	c.Close()
	u.awaitMail(subjects[batch.count-1])
	u.call(nil, "rest")

	before := u.link.forwarded.Load()
	var file string
	u.call(&file, "move", batch.name)
	e2e.Within(t, e2e.Soon, "the download begins", func() bool { return u.link.forwarded.Load() > before+slowLink/2 })
	began := time.Now()
	operation()
	ended := time.Now()

	// Thunderbird overlooks a mail that arrives while it opens the inbox again and expunges.
	u.call(nil, "rest")
	c = e2e.LoginAt(t, home(), e2e.User)
	defer c.Close()
	e2e.Append(t, c, "INBOX", e2e.Mail("after "+batch.name))
	u.awaitMail("after " + batch.name)
	// A reload, and a drain of a server, return before their sessions have ended.
	lastEnd := max(u.link.lastEnd.Load(), ended.UnixNano())
	shown := time.Since(time.Unix(0, lastEnd))
	if shown > reconnectLimit {
		t.Errorf("%s: Thunderbird shows new mail after %v, want at most %v", batch.name, shown, reconnectLimit)
	}
	u.call(nil, "rest")

	var saved []string
	u.call(&saved, "saved", file)
	kept := undeletedSubjects(t, home())
	lost := slices.DeleteFunc(subjects, func(subject string) bool {
		return slices.Contains(saved, subject) || slices.Contains(kept, subject)
	})
	if len(lost) > 0 {
		t.Errorf("%s: %d of %d mails are lost", batch.name, len(lost), batch.count)
	}
	t.Logf("%s: the command took %.1f s; %d of %d mails saved; new mail %.1f s after the command, %.1f s after the session",
		batch.name, ended.Sub(began).Seconds(), len(saved), batch.count, time.Since(ended).Seconds(), shown.Seconds())
}

func (u *movingUser) awaitMail(subject string) {
	u.t.Helper()
	e2e.Within(u.t, e2e.Soon, "Thunderbird shows the mail "+subject, func() (shown bool) {
		u.call(&shown, "shows", subject)
		return shown
	})
}

// incompressibleMail returns a mail of about this size, whose last line repeats its subject.
func incompressibleMail(subject string, size int) string {
	data := make([]byte, size*3/4)
	rand.Read(data)
	return e2e.Mail(subject) + e2e.Base64Of(data) + "End of " + subject + "\r\n"
}

func undeletedSubjects(t *testing.T, server string) (subjects []string) {
	c := e2e.LoginAt(t, server, e2e.User)
	defer c.Close()
	e2e.Select(t, c, "INBOX")
	all := imap.UIDSet{{Start: 1}}
	messages, err := c.Fetch(all, &imap.FetchOptions{Flags: true, Envelope: true}).Collect()
	e2e.Must(t, err)
	for _, m := range messages {
		if !slices.Contains(m.Flags, imap.FlagDeleted) {
			subjects = append(subjects, m.Envelope.Subject)
		}
	}
	return subjects
}
