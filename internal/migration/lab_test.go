package migration

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/internal/diagnosis/status"
	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/transfer"
)

const (
	ada      = "ada@example.org"
	bob      = "bob@example.org"
	password = "correct horse"
	master   = "mover"
)

const siteKeys = `
server.data_dir = "data"
server.hostname = "test.example"
server.shutdown_timeout = "1m"
auth.default_domain = "example.org"
auth.argon2_memory = "8KiB"
auth.argon2_time = 1
auth.admin_login = true
auth.throttle = false
store.reserve = "0"
mailboxes.default = []
tls.certificates = []
imap.plaintext_auth = "always"
listen = [{ address = "127.0.0.1:0", protocol = "imap" }, { address = "127.0.0.1:0", protocol = "lmtp" }]
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A site is a node in this process, with the embedded store.
type site struct {
	*node.Server
	t      *testing.T
	dir    string
	config *config.Config
	stop   func()
}

func newSite(t *testing.T) *site {
	dir, err := os.MkdirTemp("", "imapd") // the path of t.TempDir would be too long for a socket
	must(t, err)
	s := &site{t: t, dir: dir, stop: func() {}}
	t.Cleanup(func() {
		s.stop()
		os.RemoveAll(dir)
	})
	return s
}

func (s *site) data() string { return filepath.Join(s.dir, "data") }

// start starts the node, or restarts it, with these keys after siteKeys.
func (s *site) start(keys string) {
	s.t.Helper()
	s.stop()
	file := filepath.Join(s.dir, "config.toml")
	must(s.t, os.WriteFile(file, []byte(siteKeys+keys), 0o600))
	var err error
	s.config, err = config.Load(file)
	must(s.t, err)
	server, err := node.Start(s.t.Context(), s.config, node.Options{File: file, Log: zerolog.Nop(), SetLevel: func(string) {}})
	must(s.t, err)
	s.Server = server
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- server.Run(ctx, nil) }()
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-ended, server.Close()); err != nil {
			s.t.Error(err)
		}
	})
}

func (s *site) addUser(name string) {
	s.t.Helper()
	_, err := admin.Do(s.t.Context(), s.Admin(), admin.NewUser{Name: name, Password: password, Admin: name == master})
	must(s.t, err)
}

// replaceUser gives a user a new account.
func (s *site) replaceUser(name string) {
	s.t.Helper()
	_, err := admin.Do(s.t.Context(), s.Admin(), admin.RemoveUser{User: name})
	must(s.t, err)
	s.addUser(name)
}

func (s *site) mail(user string) localStore {
	s.t.Helper()
	mail, err := s.Admin().Mail(s.t.Context(), user)
	must(s.t, err)
	return mail.(localStore)
}

// login returns a client that the caller must close.
func (s *site) login(user string) (*imapclient.Client, error) {
	c, err := imapclient.DialInsecure(s.Addresses()["imap"], nil)
	if err != nil {
		return nil, err
	}
	if err := c.Login(user, password).Wait(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// subjects returns the subjects in a mailbox, as a client sees them.
func (s *site) subjects(user, name string) (list []string, err error) {
	c, err := s.login(user)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	selected, err := c.Select(name, nil).Wait()
	if err != nil || selected.NumMessages == 0 {
		return nil, err
	}
	messages, err := c.Fetch(imap.UIDSet{{Start: 1}}, &imap.FetchOptions{Envelope: true}).Collect()
	for _, m := range messages {
		list = append(list, m.Envelope.Subject)
	}
	return list, err
}

// deleteFirst expunges the first message of INBOX.
func (s *site) deleteFirst(user string) {
	s.t.Helper()
	c, err := s.login(user)
	must(s.t, err)
	defer c.Close()
	_, err = c.Select(mailbox.Inbox, nil).Wait()
	must(s.t, err)
	must(s.t, c.Store(imap.SeqSetNum(1), &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}}, nil).Close())
	must(s.t, c.Expunge().Close())
}

// deliver delivers a mail by LMTP. The error of a refusal is a textproto.Error.
func (s *site) deliver(to, text string) error {
	c, err := textproto.Dial("tcp", s.Addresses()["lmtp"])
	if err != nil {
		return err
	}
	defer c.Close()
	for _, line := range []string{"LHLO example.org", "MAIL FROM:<x@example.org>", "RCPT TO:<" + to + ">", "DATA", text + ".", "QUIT"} {
		code, reply, err := c.ReadResponse(0)
		if err == nil && code >= 400 {
			err = &textproto.Error{Code: code, Msg: reply}
		}
		if err == nil {
			err = c.PrintfLine("%s", line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// problemsOf returns the kinds of the problems in the status that name a user.
func (s *site) problemsOf(user string) (kinds []status.Kind) {
	s.t.Helper()
	_, _ = s.subjects(user, mailbox.Inbox) // a login waits until the node has read its store's notes
	summary, err := admin.Do(s.t.Context(), s.Admin(), admin.GetStatus{})
	must(s.t, err)
	for _, p := range summary.Problems {
		if strings.HasPrefix(string(p.Kind), "migration") && slices.Contains(p.Users, user) {
			kinds = append(kinds, p.Kind)
		}
	}
	return kinds
}

// A lab is a node with its own store in front of the backends "old" and "new", which are nodes too. These
// know their users without the domain. All three have the users ada and bob, who begin at old.
type lab struct {
	t      *testing.T
	front  *site
	places map[string]*site  // by the names of targets
	routes map[string]string // the configured place of each user
	mails  int

	copier string // the path of a program that lets the test copy
	// onCopy replaces the copy to a backend, which is its argument.
	onCopy func(mirror func() error) error
}

func newLab(t *testing.T) *lab {
	l := &lab{t: t, front: newSite(t), routes: map[string]string{ada: "old", bob: "old"}}
	l.places = map[string]*site{plan.Local: l.front, "old": newSite(t), "new": newSite(t)}
	l.places["old"].start("")
	l.places["new"].start("")
	l.restart()
	for _, s := range l.places {
		for _, user := range []string{ada, bob, master} {
			s.addUser(user)
		}
	}
	l.serveCopier()
	return l
}

// namesOf returns the names that open the account of a user at a backend.
func namesOf(user string) []string {
	return []string{user, strings.Replace(user, "example.org", "example.net", 1)}
}

// restart restarts the node in front with the present routes.
func (l *lab) restart() {
	l.t.Helper()
	patterns := func(place string) string {
		list := []string{fmt.Sprintf("'nobody@%s.invalid'", place)}
		for user, route := range l.routes {
			if route == place {
				list = append(list, "'"+user+"'")
			}
			if route == place && place != plan.Local {
				list = append(list, "'"+namesOf(user)[1]+"'")
			}
		}
		return strings.Join(list, ", ")
	}
	keys := fmt.Sprintf("proxy.local = [%s]\n", patterns(plan.Local))
	for _, name := range []string{"old", "new"} {
		addresses := l.places[name].Addresses()
		keys += fmt.Sprintf("[[upstream]]\nname = %q\naddress = %q\nlmtp = %q\ntls = 'none'\nstrip_domain = true\nusers = [%s]\n",
			name, addresses["imap"], addresses["lmtp"], patterns(name))
	}
	l.front.start(keys)
}

// newMail returns a mail and its subject. No two have the same size, as they may have the same date.
func (l *lab) newMail() (subject, text string) {
	l.mails++
	subject = fmt.Sprint("mail", l.mails)
	return subject, "Subject: " + subject + "\r\n\r\n" + strings.Repeat(strings.Repeat("x", 498)+"\r\n", l.mails)
}

// deliver delivers a new mail through the node in front, and returns its subject.
func (l *lab) deliver(to string) string {
	l.t.Helper()
	subject, text := l.newMail()
	must(l.t, l.front.deliver(to, text))
	return subject
}

// inject adds a new mail to the INBOX of a place, past the node in front, and returns its subject.
func (l *lab) inject(place, user string) string {
	l.t.Helper()
	subject, text := l.newMail()
	store := l.places[place].mail(user)
	must(l.t, appendTo(l.t.Context(), store, mailboxNamed(l.t, store, mailbox.Inbox).ID, transfer.Message{Received: time.Now()}, []byte(text)))
	return subject
}

func (l *lab) migrator(to string) *Migrator {
	m := &Migrator{
		Server:   l.front.Admin(),
		Config:   l.front.config,
		To:       to,
		Master:   upstream.Master{User: master, Password: password},
		MaxPause: time.Minute,
		Imports:  filepath.Join(l.front.data(), "imports"),
		Records:  filepath.Join(l.front.data(), "migrations"),
		Say:      func(user, text string) { l.t.Logf("%s: %s", user, text) },
		Copied:   func(int64) {},
	}
	if to != plan.Local {
		m.Copy = []string{l.copier}
	}
	return m
}

func (l *lab) migrate(user, to string) Result { return l.migrator(to).Migrate(l.t.Context(), user) }

func (l *lab) mustMigrate(user, to string) Result {
	l.t.Helper()
	r := l.migrate(user, to)
	if r.Outcome != Migrated {
		l.t.Fatalf("got %+v, want a migration", r)
	}
	return r
}

// interrupt makes a run that copies, but whose pause expires.
func (l *lab) interrupt(user, to string) Result {
	m := l.migrator(to)
	m.MaxPause = time.Nanosecond
	return m.Migrate(l.t.Context(), user)
}

func (l *lab) wantFailure(r Result, text string) {
	l.t.Helper()
	if r.Outcome != Failed || !strings.Contains(r.Error, text) {
		l.t.Fatalf("got %+v, want a failure with %q", r, text)
	}
}

func (l *lab) wantSubjects(user string, want ...string) {
	l.t.Helper()
	got, err := l.front.subjects(user, mailbox.Inbox)
	if err != nil || !slices.Equal(got, want) {
		l.t.Fatalf("%s: got %q and %v, want %q", user, got, err, want)
	}
}

// serveCopier writes the program in l.copier. It passes each call to the test through two named pipes.
func (l *lab) serveCopier() {
	l.onCopy = func(mirror func() error) error { return mirror() }
	dir := l.t.TempDir()
	open := func(name string) *os.File {
		must(l.t, syscall.Mkfifo(filepath.Join(dir, name), 0o600))
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
		must(l.t, err)
		return f
	}
	calls, results := open("calls"), open("results")
	l.copier = filepath.Join(dir, "copy")
	script := "#!/bin/sh\ncd " + dir + "\necho $IMAPD_USER :$IMAPD_SOURCE_PORT :$IMAPD_TARGET_PORT >calls\n" +
		"read -r result <results\necho \"$result\"\ntest \"$result\" = '<nil>'\n"
	syscall.ForkLock.RLock() // a child of another test would keep the file open, and so busy
	err := os.WriteFile(l.copier, []byte(script), 0o700)
	syscall.ForkLock.RUnlock()
	must(l.t, err)

	var serving sync.WaitGroup
	serving.Go(func() {
		for lines := bufio.NewScanner(calls); lines.Scan(); {
			words := strings.Fields(lines.Text())
			from, to := l.placeWithPort(words[1]).mail(words[0]), l.placeWithPort(words[2]).mail(words[0])
			fmt.Fprintln(results, l.onCopy(func() error { return mirror(l.t, from, to) }))
		}
	})
	l.t.Cleanup(func() {
		calls.Close()
		serving.Wait()
		results.Close()
	})
}

func (l *lab) placeWithPort(suffix string) *site {
	for _, s := range l.places {
		if _, port, _ := net.SplitHostPort(s.Addresses()["imap"]); suffix == ":"+port {
			return s
		}
	}
	return l.front
}

// mailboxNamed returns a mailbox, and creates it if necessary.
func mailboxNamed(t *testing.T, store localStore, name string) mailstore.Info {
	t.Helper()
	boxes, err := store.List(t.Context())
	must(t, err)
	if i := slices.IndexFunc(boxes, func(b mailstore.Info) bool { return b.Name == name && !b.ID.IsZero() }); i >= 0 {
		return boxes[i]
	}
	created, err := store.Create(t.Context(), name)
	must(t, err)
	return created
}

// A storedMail is a message with its text.
type storedMail struct {
	transfer.Row
	text []byte
}

func (m storedMail) subject() string {
	return string(regexp.MustCompile(`Subject: (\w+)`).FindSubmatch(m.text)[1])
}

func readMail(t *testing.T, store localStore, box mailbox.ID) (list []storedMail) {
	t.Helper()
	for row, err := range store.Rows(t.Context(), box, 1) {
		must(t, err)
		list = append(list, storedMail{Row: row})
	}
	for i := range list {
		body, err := store.Body(t.Context(), box, list[i].UID)
		must(t, err)
		list[i].text, err = io.ReadAll(body)
		must(t, errors.Join(err, body.Close()))
	}
	return list
}

func appendTo(ctx context.Context, store localStore, box mailbox.ID, m transfer.Message, text []byte) error {
	m.Body = bytes.NewReader(text)
	_, err := store.Append(ctx, box, func(yield func(transfer.Message, error) bool) { yield(m, nil) })
	return err
}

// mirror copies INBOX as the guide's copier does: it moves other messages to keptName, and fails if the
// target has used a UID already.
func mirror(t *testing.T, from, to localStore) error {
	ctx := t.Context()
	source, target := mailboxNamed(t, from, mailbox.Inbox), mailboxNamed(t, to, mailbox.Inbox)
	kept := mailboxNamed(t, to, keptName)
	missing := readMail(t, from, source.ID)
	for _, m := range readMail(t, to, target.ID) {
		i := slices.IndexFunc(missing, func(original storedMail) bool { return original.UID == m.UID && bytes.Equal(original.text, m.text) })
		if i >= 0 {
			missing = slices.Delete(missing, i, i+1)
			continue
		}
		must(t, appendTo(ctx, to, kept.ID, transfer.Message{Received: m.Received}, m.text))
		must(t, to.Remove(ctx, target.ID, imap.UIDSetNum(m.UID)))
	}
	if target.UIDValidity != source.UIDValidity {
		if err := to.AdoptUIDs(ctx, target.ID, source.UIDValidity, 1); err != nil {
			return err
		}
	}
	for _, m := range missing {
		if err := appendTo(ctx, to, target.ID, transfer.Message{UID: m.UID, Flags: m.Flags, Received: m.Received}, m.text); err != nil {
			return err
		}
	}
	target = mailboxNamed(t, to, mailbox.Inbox)
	if target.Counts.UIDNext < source.Counts.UIDNext { // the last messages were expunged
		must(t, appendTo(ctx, to, target.ID, transfer.Message{UID: source.Counts.UIDNext - 1}, []byte("\r\n")))
		must(t, to.Remove(ctx, target.ID, imap.UIDSetNum(source.Counts.UIDNext-1)))
	}
	return to.(modSeqRaiser).RaiseModSeq(ctx, target.ID, max(source.ModSeq, target.ModSeq)+100)
}

type modSeqRaiser interface {
	RaiseModSeq(ctx context.Context, box mailbox.ID, least mailbox.ModSeq) error
}

// A backup is a copy of the store of a stopped node.
type backup string

// isStoreFile reports whether a file or folder of the data directory belongs to the store.
func isStoreFile(name string) bool { return strings.HasPrefix(name, "mail.db") || name == "blobs" }

func copyStore(t *testing.T, from, to string) {
	t.Helper()
	entries, err := os.ReadDir(from)
	must(t, err)
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		switch {
		case !isStoreFile(e.Name()):
		case e.IsDir():
			must(t, os.CopyFS(target, os.DirFS(source)))
		default:
			content, err := os.ReadFile(source)
			must(t, err)
			must(t, os.WriteFile(target, content, 0o600))
		}
	}
}

func (l *lab) backUp() backup {
	l.t.Helper()
	dir := l.t.TempDir()
	l.front.stop()
	copyStore(l.t, l.front.data(), dir)
	l.restart()
	return backup(dir)
}

// restore replaces the store. On a new machine, all other files of the node are lost.
func (l *lab) restore(b backup, newMachine bool) {
	l.t.Helper()
	l.front.stop()
	entries, err := os.ReadDir(l.front.data())
	must(l.t, err)
	for _, e := range entries {
		if newMachine || isStoreFile(e.Name()) {
			must(l.t, os.RemoveAll(filepath.Join(l.front.data(), e.Name())))
		}
	}
	copyStore(l.t, string(b), l.front.data())
	l.restart()
}
