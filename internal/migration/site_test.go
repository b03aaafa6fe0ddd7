package migration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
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
store.reserve = "1MiB" # also keeps the log small, which each start fills with zeros
store.readers = 2 # each one parses the schema
mailboxes.default = []
tls.certificates = []
imap.plaintext_auth = "always"
listen = [
	{ address = "127.0.0.1:0", protocol = "imap" },
	{ address = "127.0.0.1:0", protocol = "lmtp" },
	{ address = "127.0.0.1:0", protocol = "managesieve" },
]
`

// A site is a node in this process, with the embedded store.
type site struct {
	*node.Server
	t      *testing.T
	dir    string
	config *config.Config
	stop   func()

	noDefaultDomain bool // from the next start on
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
	keys = siteKeys + keys
	if s.noDefaultDomain {
		keys = strings.Replace(keys, "auth.default_domain", "# auth.default_domain", 1)
	}
	must(s.t, os.WriteFile(file, []byte(keys), 0o600))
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

// writeLookup writes the lookup "hosts" with the address of each user, and returns its table.
func (s *site) writeLookup(hosts map[string]string) string {
	s.t.Helper()
	var lines strings.Builder
	for user, address := range hosts {
		host, port, _ := net.SplitHostPort(address)
		fmt.Fprintf(&lines, "%s:::::::host=%s port=%s\n", user, host, port)
	}
	path := filepath.Join(s.dir, "hosts")
	must(s.t, os.WriteFile(path, []byte(lines.String()), 0o600))
	return fmt.Sprintf("[[auth.source]]\nname = 'hosts'\nkind = 'passwd-file'\nfile = %q\n", path)
}

func (s *site) addUser(name string) {
	s.t.Helper()
	_, err := s.Admin().Do(s.t.Context(), admin.NewUser{Name: name, Password: password, Admin: name == master})
	must(s.t, err)
}

// replaceUser gives a user a new account.
func (s *site) replaceUser(name string) {
	s.t.Helper()
	_, err := s.Admin().Do(s.t.Context(), admin.RemoveUser{User: name})
	must(s.t, err)
	s.addUser(name)
}

func (s *site) mail(user string) imapimport.Store {
	s.t.Helper()
	mail, err := s.Admin().Mail(s.t.Context(), user)
	must(s.t, err)
	return mail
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
	return rawclient.Deliver(s.Addresses()["lmtp"], text, to)
}

// problemsOf returns the kinds of the problems in the status that name a user.
func (s *site) problemsOf(user string) (kinds []status.Kind) {
	s.t.Helper()
	_, _ = s.subjects(user, mailbox.Inbox) // a login waits until the node has read its store's notes
	summary, err := s.Admin().Do(s.t.Context(), admin.GetStatus{})
	must(s.t, err)
	for _, p := range summary.Problems {
		if strings.HasPrefix(string(p.Kind), "migration") && slices.Contains(p.Users, user) {
			kinds = append(kinds, p.Kind)
		}
	}
	return kinds
}

// mailboxNamed returns a mailbox, and creates it if necessary.
func mailboxNamed(t *testing.T, store imapimport.Store, name string) mailstore.Info {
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

func readMail(t *testing.T, store imapimport.Store, box mailbox.ID) (list []storedMail) {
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

func appendTo(ctx context.Context, store imapimport.Store, box mailbox.ID, m transfer.Message, text []byte) error {
	m.Body = bytes.NewReader(text)
	_, err := store.Append(ctx, box, func(yield func(transfer.Message, error) bool) { yield(m, nil) })
	return err
}
