package imapserver_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/mailbox"
)

// A follower is a client that knows an account only from the notifications of NOTIFY. It sends no
// commands to learn more.
type follower struct {
	t          *testing.T
	conn       *imaptest.Conn
	inbox      imaptest.Picture
	boxes      map[string]string // the STATUS items of each mailbox, from formatStatusItems
	subscribed map[string]bool
	done       func() // applies the effect of the command in progress
	trace      []string
}

var (
	listLine   = regexp.MustCompile(`^\* LIST \(([^)]*)\) "/" "([^"]+)"(?: \("OLDNAME" \("([^"]+)"\)\))?$`)
	statusLine = regexp.MustCompile(`^\* STATUS "([^"]+)" \((.*)\)$`)
)

func newFollowingClient(t *testing.T, conn *imaptest.Conn) *follower {
	c := &follower{t: t, conn: conn, boxes: map[string]string{}, subscribed: map[string]bool{}}
	c.inbox.Complain = func(line, why string) { c.fail("%s: %s", line, why) }
	c.inbox.Select()
	return c
}

func (c *follower) fail(format string, args ...any) {
	c.t.Helper()
	c.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(c.trace[max(0, len(c.trace)-80):], "\n"))
}

// hear applies everything that the server has sent.
func (c *follower) hear() {
	c.t.Helper()
	for line := range strings.SplitSeq(strings.TrimSuffix(c.conn.Received(), "\r\n"), "\r\n") {
		c.trace = append(c.trace, line)
		if m := listLine.FindStringSubmatch(line); m != nil {
			c.list(m[1], m[2], m[3])
		} else if m := statusLine.FindStringSubmatch(line); m != nil {
			c.boxes[m[1]] = m[2]
		} else if strings.HasPrefix(line, ". ") {
			if c.done != nil && strings.HasPrefix(line, ". OK") {
				c.done()
			}
			c.done = nil
		} else {
			c.inbox.Removing = true
			c.inbox.Hear(line)
		}
	}
}

// list applies a LIST response.
func (c *follower) list(attrs, name, old string) {
	if old != "" {
		c.rename(old, name)
	}
	if strings.Contains(attrs, `\Subscribed`) {
		c.subscribed[name] = true
	} else {
		delete(c.subscribed, name)
	}
	if strings.Contains(attrs, `\NonExistent`) {
		delete(c.boxes, name)
	} else if _, known := c.boxes[name]; !known {
		c.boxes[name] = ""
	}
}

// rename renames a mailbox and all mailboxes below it.
func (c *follower) rename(from, to string) {
	moved := map[string]string{}
	for name, items := range c.boxes {
		if below, ok := strings.CutPrefix(name, from); ok && (below == "" || below[0] == '/') {
			moved[to+below] = items
			delete(c.boxes, name)
		}
	}
	maps.Copy(c.boxes, moved)
}

// formatStatusItems returns the items of a mailbox as in a STATUS response of NOTIFY.
func formatStatusItems(i *mailstore.Info) string {
	return fmt.Sprintf("MESSAGES %d UIDNEXT %d UIDVALIDITY %d UNSEEN %d", i.Counts.Messages, i.Counts.UIDNext, i.UIDValidity, i.Counts.Unseen)
}

// compare fails the test if the client's state differs from the store's.
func (c *follower) compare(store mailstore.Store, account mailbox.AccountID) {
	c.t.Helper()
	infos, err := store.List(c.t.Context(), account)
	if err != nil {
		c.t.Fatal(err)
	}
	boxes, subscribed := map[string]string{}, map[string]bool{}
	for i := range infos {
		if infos[i].Subscribed {
			subscribed[infos[i].Name] = true
		}
		if infos[i].ID.IsZero() {
			continue
		}
		boxes[infos[i].Name] = formatStatusItems(&infos[i])
		if infos[i].Name == mailbox.Inbox {
			c.compareInbox(store, &infos[i])
			boxes[mailbox.Inbox] = c.boxes[mailbox.Inbox] // the client has selected INBOX
		} else if infos[i].Counts.UIDNext == 1 && c.boxes[infos[i].Name] == "" {
			boxes[infos[i].Name] = "" // no STATUS is needed for a new, empty mailbox
		}
	}
	if !maps.Equal(boxes, c.boxes) || !maps.Equal(subscribed, c.subscribed) {
		c.fail("the client has\n%q %v\nthe store has\n%q %v", c.boxes, c.subscribed, boxes, subscribed)
	}
}

func (c *follower) compareInbox(store mailstore.Store, info *mailstore.Info) {
	c.t.Helper()
	var p mailstore.Page
	if err := store.Page(c.t.Context(), info.ID, imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, mailstore.FieldFlags, 10_000, &p); err != nil {
		c.t.Fatal(err)
	}
	var want, got []string
	for i := range p.Rows {
		want = append(want, strconv.Itoa(int(p.Rows[i].UID))+" "+string(p.Rows[i].Flags.Append(nil)))
	}
	for _, uid := range c.inbox.UIDs {
		got = append(got, strconv.Itoa(int(uid))+" "+c.inbox.Flags[uid])
	}
	if !slices.Equal(got, want) {
		c.fail("the client's INBOX has\n%q\nthe store's has\n%q", got, want)
	}
}
