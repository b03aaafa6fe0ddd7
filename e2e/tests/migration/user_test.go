//go:build unix

package migration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/internal/base/pause"
)

// A user gets mail, changes flags and deletes messages through any node, and remembers each
// acknowledgement. A change without one may or may not have happened.
type user struct {
	name  string
	nodes []*node.Node

	client   *e2e.Raw // nil: not connected
	sent     int
	mails    map[string]bool // by subject: must exist (true), or must not
	flagged  map[int]bool    // by UID
	subjects map[int]string  // by UID, as ever seen
	validity int
	modSeq   int // the highest one seen
	faults   []string
}

// kept is the number of messages that a user flags, and never deletes.
const kept = 5

// newUser fills a user's account.
func newUser(t *testing.T, nodes []*node.Node, name string, messages int) *user {
	t.Helper()
	u := &user{name: name, nodes: nodes, mails: map[string]bool{}, flagged: map[int]bool{}, subjects: map[int]string{}}
	e2e.Must(t, u.connect(nodes[0]))
	defer u.disconnect()
	for _, command := range []string{"CREATE Entw&APw-rfe", "CREATE Empty", "SUBSCRIBE Entw&APw-rfe"} {
		u.client.Command(t, command)
	}
	appendTo := func(box, subject string) {
		text := e2e.Mail(subject)
		u.client.Command(t, fmt.Sprintf("APPEND %s ($Label1) {%d+}\r\n%s", box, len(text), text))
	}
	appendTo("Entw&APw-rfe", "draft")
	for i := range messages {
		subject := fmt.Sprint("first", i+1)
		appendTo("INBOX", subject)
		u.mails[subject] = true
		u.subjects[i+1] = subject
	}
	return u
}

func number(text, name string) int {
	match := regexp.MustCompile(name + ` (\d+)`).FindStringSubmatch(text)
	if match == nil {
		return 0
	}
	n, _ := strconv.Atoi(match[1])
	return n
}

// connect logs in, and selects INBOX.
func (u *user) connect(n *node.Node) error {
	nc, err := net.Dial("tcp", n.IMAP)
	if err != nil {
		return err
	}
	u.client = e2e.NewRaw(nc)
	if _, err := u.try("LOGIN %q %q", u.name, e2e.Password); err != nil {
		if strings.Contains(err.Error(), "AUTHENTICATIONFAILED") {
			u.faults = append(u.faults, err.Error())
		}
		return err
	}
	lines, err := u.try("SELECT INBOX (CONDSTORE)")
	if err != nil {
		return err
	}
	text := strings.Join(lines, "\n")
	validity, modSeq := number(text, "UIDVALIDITY"), number(text, "HIGHESTMODSEQ")
	if u.validity != 0 && validity != u.validity || modSeq < u.modSeq {
		const format = "got UIDVALIDITY %d and HIGHESTMODSEQ %d, want %d and at least %d"
		u.faults = append(u.faults, fmt.Sprintf(format, validity, modSeq, u.validity, u.modSeq))
	}
	u.validity = validity
	u.modSeq = modSeq
	return nil
}

func (u *user) disconnect() {
	if u.client != nil {
		u.client.Conn.Close()
		u.client = nil
	}
}

// try sends a command, and disconnects if it fails.
func (u *user) try(format string, args ...any) ([]string, error) {
	lines, err := u.client.Try(fmt.Sprintf(format, args...))
	if err != nil {
		u.disconnect()
	}
	return lines, err
}

func (u *user) deliver(n *node.Node) error {
	c, err := e2e.DialLMTP(n.LMTP)
	if err != nil {
		return err
	}
	defer c.Close()
	u.sent++
	subject := fmt.Sprint("mail", u.sent)
	err = c.DeliverTo(u.name, e2e.Mail(subject))
	if err == nil {
		u.mails[subject] = true
	} else if strings.HasPrefix(err.Error(), "5") {
		u.faults = append(u.faults, "a mail has bounced: "+err.Error())
	}
	return err
}

// change flags a message, or sometimes deletes one.
func (u *user) change(n *node.Node) {
	if u.client == nil && u.connect(n) != nil {
		return
	}
	uid := 1 + rand.IntN(2*kept)
	if uid > kept {
		u.expunge(uid)
		return
	}
	want := !u.flagged[uid]
	delete(u.flagged, uid)
	sign := map[bool]string{true: "+", false: "-"}[want]
	if _, err := u.try(`UID STORE %d %sFLAGS (\Flagged)`, uid, sign); err == nil {
		u.flagged[uid] = want
	}
}

func (u *user) expunge(uid int) {
	subject := u.subjects[uid]
	if !u.mails[subject] || rand.IntN(4) > 0 {
		return
	}
	delete(u.mails, subject)
	if _, err := u.try(`UID STORE %d +FLAGS (\Deleted)`, uid); err != nil {
		return
	}
	if _, err := u.try("UID EXPUNGE %d", uid); err == nil {
		u.mails[subject] = false
	}
}

// work lets users work at intervals, until the returned function is called.
func work(t *testing.T, interval time.Duration, users ...*user) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var working sync.WaitGroup
	for _, u := range users {
		anyNode := func() *node.Node { return u.nodes[rand.IntN(len(u.nodes))] }
		working.Go(func() {
			defer u.disconnect()
			for range pause.Ticks(ctx, interval) {
				_ = u.deliver(anyNode()) // a refusal is allowed
				u.change(anyNode())
			}
		})
	}
	stop = func() {
		cancel()
		working.Wait()
	}
	t.Cleanup(stop)
	return stop
}

var subjectField = regexp.MustCompile(`Subject: (\S+)`)

// verify delivers a mail through each node, and checks that all nodes show all that was acknowledged.
func (u *user) verify(t *testing.T) {
	t.Helper()
	for _, n := range u.nodes {
		e2e.Within(t, e2e.Soon, "a delivery to "+u.name, func() bool { return u.deliver(n) == nil })
	}
	for _, n := range u.nodes {
		e2e.Within(t, e2e.Soon, "a login of "+u.name, func() bool { return u.connect(n) == nil })
		u.verifyInbox(t)
		e2e.WantOutput(t, u.client.Answer(t, `LSUB "" *`), "Entw&APw-rfe")
		e2e.WantOutput(t, u.client.Answer(t, "STATUS Entw&APw-rfe (MESSAGES)"), "MESSAGES 1")
		u.disconnect()
	}
	for _, fault := range u.faults {
		t.Errorf("%s: %s", u.name, fault)
	}
	u.faults = nil
}

func (u *user) verifyInbox(t *testing.T) {
	t.Helper()
	copies := map[string]int{}
	for _, line := range u.client.Command(t, "UID FETCH 1:* (FLAGS BODY.PEEK[HEADER.FIELDS (Subject)])") {
		match := subjectField.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		uid, subject := number(line, "UID"), match[1]
		copies[subject]++
		if known := u.subjects[uid]; known != "" && known != subject {
			t.Errorf("%s: UID %d: got %s, want %s", u.name, uid, subject, known)
		}
		u.subjects[uid] = subject
		if want, known := u.flagged[uid]; known && strings.Contains(line, `\Flagged`) != want {
			t.Errorf("%s: got %q, want flagged = %v", u.name, line, want)
		}
	}
	for subject, exists := range u.mails {
		if (copies[subject] > 0) != exists {
			t.Errorf("%s: got %d copies of %s, want exists = %v", u.name, copies[subject], subject, exists)
		}
	}
	for subject, n := range copies {
		if n > 1 {
			t.Errorf("%s: got %d copies of %s, want 1", u.name, n, subject)
		}
	}
}
