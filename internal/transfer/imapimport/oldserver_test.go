package imapimport_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// An oldServer is an IMAP server with one account. It supports only the commands that an import
// needs.
type oldServer struct {
	caps       string
	namespaces string // response to NAMESPACE
	boxes      []*oldMailbox
	limit      int // MESSAGELIMIT, or 0

	mu       sync.Mutex
	override func(command string) string // returns a response to use in place of the regular one, or ""; hangUp closes the connection
	commands []string
}

const hangUp = "\x00"

type oldMailbox struct {
	name, attrs string // as in the response to LIST
	subscribed  bool
	validity    uint32
	next        imap.UID
	modseq      uint64
	messages    []oldMessage
}

type oldMessage struct {
	uid    imap.UID
	flags  string
	text   string
	labels string
	modseq uint64
}

const farDate = "03-Feb-2009 04:05:06 -0500"

// letterOf returns a delivered message.
func letterOf(subject string) string {
	return "Received: from here by there\r\nMessage-ID: <" + subject + "@example.org>\r\nSubject: " + subject + "\r\n\r\ntext\r\n"
}

func newBox(name, attrs string, subjects ...string) *oldMailbox {
	b := &oldMailbox{name: name, attrs: attrs, subscribed: true, validity: 7, next: 1, modseq: 1}
	for _, s := range subjects {
		b.add(letterOf(s))
	}
	return b
}

func (b *oldMailbox) add(text string) *oldMessage {
	b.modseq++
	b.messages = append(b.messages, oldMessage{uid: b.next, text: text, modseq: b.modseq})
	b.next++
	return &b.messages[len(b.messages)-1]
}

func (b *oldMailbox) flag(i int, flags string) {
	b.modseq++
	b.messages[i].flags, b.messages[i].modseq = flags, b.modseq
}

func (f *oldServer) box(name string) *oldMailbox {
	i := slices.IndexFunc(f.boxes, func(b *oldMailbox) bool { return strconv.Quote(b.name) == name })
	if i < 0 {
		return nil
	}
	return f.boxes[i]
}

// newCommands returns the commands received since the last call.
func (f *oldServer) newCommands() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := f.commands
	f.commands = nil
	return list
}

func (f *oldServer) connect(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go f.serve(server)
	return client, nil
}

func (f *oldServer) serve(c net.Conn) {
	defer c.Close()
	lines := make(chan string, 1000)
	go func() {
		defer close(lines)
		for r := bufio.NewScanner(c); r.Scan(); {
			lines <- r.Text()
		}
	}()
	fmt.Fprintf(c, "* OK [CAPABILITY IMAP4rev1 %s] hello\r\n", f.caps)
	var selected *oldMailbox
	for line := range lines {
		tag, command, _ := strings.Cut(line, " ")
		f.mu.Lock()
		f.commands = append(f.commands, command)
		answer := ""
		if f.override != nil {
			answer = f.override(command)
		}
		if answer == "" {
			answer = f.answer(command, &selected)
		}
		f.mu.Unlock()
		before, _, hang := strings.Cut(answer, hangUp)
		if _, err := io.WriteString(c, strings.ReplaceAll(before, "$ ", tag+" ")); err != nil || hang || command == "LOGOUT" {
			return
		}
	}
}

func (f *oldServer) answer(command string, selected **oldMailbox) string {
	const done = "$ OK done\r\n"
	verb, rest, _ := strings.Cut(command, " ")
	switch verb {
	case "LOGIN":
		return "$ OK [CAPABILITY IMAP4rev1 " + f.caps + "] in\r\n"
	case "NAMESPACE":
		return "* NAMESPACE " + f.namespaces + "\r\n" + done
	case "LIST", "LSUB":
		var b strings.Builder
		for _, box := range f.boxes {
			if verb == "LIST" || box.subscribed {
				fmt.Fprintf(&b, "* %s (%s) \".\" %q\r\n", verb, box.attrs, box.name)
			}
		}
		return b.String() + done
	case "STATUS":
		name, _, _ := strings.Cut(rest, " (")
		b := f.box(name)
		if b == nil {
			return "$ NO [NONEXISTENT] no such mailbox\r\n"
		}
		unseen := 0
		for _, m := range b.messages {
			if !strings.Contains(m.flags, `\Seen`) {
				unseen++
			}
		}
		status := fmt.Sprintf("MESSAGES %d UIDNEXT %d UIDVALIDITY %d UNSEEN %d", len(b.messages), b.next, b.validity, unseen)
		if strings.Contains(f.caps, "CONDSTORE") {
			status += fmt.Sprintf(" HIGHESTMODSEQ %d", b.modseq)
		}
		return fmt.Sprintf("* STATUS %s (%s)\r\n%s", name, status, done)
	case "EXAMINE":
		b := f.box(strings.TrimSuffix(rest, " (CONDSTORE)"))
		if *selected = b; b == nil {
			return "$ NO [NONEXISTENT] no such mailbox\r\n"
		}
		return fmt.Sprintf("* %d EXISTS\r\n* OK [UIDVALIDITY %d] v\r\n* OK [UIDNEXT %d] n\r\n%s", len(b.messages), b.validity, b.next, done)
	case "UID":
		return f.uid(rest, *selected)
	case "LOGOUT":
		return "* BYE bye\r\n" + done
	}
	return "$ BAD what?\r\n"
}

// process selects the messages that a command with this UID set processes, and returns the tagged
// response (RFC 9738 §3.1).
func (f *oldServer) process(b *oldMailbox, set string, since uint64) (list []int, tagged string) {
	for i, m := range b.messages {
		if m.modseq > since && within(set, m.uid) {
			list = append(list, i)
		}
	}
	if f.limit == 0 || len(list) <= f.limit {
		return list, "$ OK done\r\n"
	}
	list = list[len(list)-f.limit:]
	return list, fmt.Sprintf("$ OK [MESSAGELIMIT %d %d] done\r\n", f.limit, b.messages[list[0]].uid)
}

// uid answers UID FETCH, and UID SEARCH with UIDs, ALL or both.
func (f *oldServer) uid(command string, b *oldMailbox) string {
	if set, ok := strings.CutPrefix(command, "SEARCH "); ok {
		if set = strings.TrimSuffix(strings.TrimPrefix(set, "UID "), " ALL"); set == "ALL" {
			set = "1:*"
		}
		list, tagged := f.process(b, set, 0)
		found := "* SEARCH"
		for _, i := range list {
			found += fmt.Sprint(" ", b.messages[i].uid)
		}
		return found + "\r\n" + tagged
	}
	set, items, _ := strings.Cut(strings.TrimPrefix(command, "FETCH "), " ")
	since := uint64(0)
	if _, after, ok := strings.Cut(items, "(CHANGEDSINCE "); ok {
		since, _ = strconv.ParseUint(strings.TrimSuffix(after, ")"), 10, 64)
	}
	var out strings.Builder
	list, tagged := f.process(b, set, since)
	for _, i := range list {
		m := b.messages[i]
		fmt.Fprintf(&out, "* %d FETCH (UID %d", i+1, m.uid)
		if strings.Contains(items, "FLAGS") {
			fmt.Fprintf(&out, " FLAGS (%s)", m.flags)
		}
		if strings.Contains(items, "LABELS") {
			fmt.Fprintf(&out, " X-GM-LABELS (%s)", m.labels)
		}
		if strings.Contains(items, "RFC822.SIZE") {
			fmt.Fprintf(&out, " RFC822.SIZE %d INTERNALDATE %q", len(m.text), farDate)
		}
		if strings.Contains(items, "BODY") {
			fmt.Fprintf(&out, " INTERNALDATE %q BODY[] {%d}\r\n%s", farDate, len(m.text), m.text)
		}
		out.WriteString(")\r\n")
	}
	return out.String() + tagged
}

func within(set string, uid imap.UID) bool {
	for r := range strings.SplitSeq(set, ",") {
		first, last, _ := strings.Cut(r, ":")
		from, _ := strconv.Atoi(first)
		to, err := strconv.Atoi(last)
		if last == "" {
			to = from
		} else if err != nil {
			to = 1<<31 - 1 // "*"
		}
		if int(uid) >= from && int(uid) <= to {
			return true
		}
	}
	return false
}

// A localAccount receives the mail of an oldServer.
type localAccount struct {
	*testing.T
	oldServer *oldServer
	store     imapimport.Store
	addr      string // address of the server in the import's configuration
	folder    string // directory of the State
	again     bool   // the next runs ignore the State
	retryFor  time.Duration
	rights    func(ctx context.Context, box, who string, add, remove mailbox.Rights) (string, error) // Account.ChangeRights
	o         imapimport.Options
	warned    []string
}

// bring calls f with a local account for the mail of the server. The time is fake.
func bring(t *testing.T, there *oldServer, f func(n *localAccount)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		store := memory.New(memory.Options{}).Open(memory.Node{})
		if _, err := store.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil); err != nil {
			t.Fatal(err)
		}
		names, err := auth.NewNormalizer(auth.NameOptions{})
		if err != nil {
			t.Fatal(err)
		}
		mail, err := (&admin.Service{Store: store, Names: names}).Mail(t.Context(), "ada")
		if err != nil {
			t.Fatal(err)
		}
		// Without a log in the store, these tests can lose the state. restore_test.go has the log.
		f(&localAccount{T: t, oldServer: there, store: withoutLogs{mail}, addr: "old.example.org:143", folder: dir, retryFor: time.Hour})
		store.Close()
	})
}

// sync runs the import once.
func (n *localAccount) sync() (imapimport.Result, error) {
	n.Helper()
	state, err := imapimport.OpenState(n.folder, n.store.Account(), "ada", n.again)
	if err != nil {
		n.Fatal(err)
	}
	defer func() {
		if err := state.Close(); err != nil {
			n.Error(err)
		}
	}()
	a := n.account()
	a.State = state
	return a.Sync(n.Context())
}

// account returns the remote account without a State, and forgets earlier warnings.
func (n *localAccount) account() *imapimport.Account {
	n.warned = nil
	return &imapimport.Account{
		Server: &imapimport.Server{
			Dialer:   &imapclient.Dialer{Addr: n.addr, Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(), Connect: n.oldServer.connect},
			Patience: n.retryFor, Pause: time.Second,
		},
		Auth: imapclient.PasswordLogin("ada", "secret"), Store: n.store, Options: n.o, ChangeRights: n.rights, Owner: "ada",
		Watch: transfer.Watcher{Warn: func(text string) { n.warned = append(n.warned, text) }},
	}
}

// whole runs the import once. The test fails if some mail is not imported.
func (n *localAccount) whole() imapimport.Result {
	n.Helper()
	r, err := n.sync()
	if err != nil || !r.Complete() {
		n.Fatalf("%+v %v\n%s", r, err, strings.Join(n.warned, "\n"))
	}
	return r
}

// has checks the contents of all local mailboxes. Each text has the form "name: subject flags,
// subject flags".
func (n *localAccount) has(want ...string) {
	n.Helper()
	list, err := n.store.List(n.Context())
	if err != nil {
		n.Fatal(err)
	}
	var got []string
	for _, info := range list {
		if info.ID.IsZero() { // only a subscription
			continue
		}
		var messages []string
		for row, err := range n.store.Rows(n.Context(), info.ID, 1) {
			if err != nil {
				n.Fatal(err)
			}
			r, err := n.store.Body(n.Context(), info.ID, row.UID)
			if err != nil {
				n.Fatal(err)
			}
			text, err := io.ReadAll(r)
			if r.Close(); err != nil {
				n.Fatal(err)
			}
			_, subject, _ := strings.Cut(string(text), "Subject: ")
			subject, _, _ = strings.Cut(subject, "\r\n")
			messages = append(messages, strings.TrimSpace(subject+" "+string(row.Flags.Append(nil))))
		}
		if len(messages) > 0 {
			got = append(got, info.Name+": "+strings.Join(messages, ", "))
		}
	}
	slices.Sort(got)
	want = slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		n.Errorf("here:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
