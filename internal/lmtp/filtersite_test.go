package lmtp

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
	"github.com/starling-mail/starling/mailbox"
)

const (
	annAtHome = "ann@example.com"
	stranger  = "carol@example.net"
)

// A filterSite has the user ann, who may use the mailbox Sales of the user team, and an MTA.
type filterSite struct {
	*testing.T
	world     *memory.World
	store     *memory.Store
	sink      *smtpsink.Sink
	ann, team mailbox.AccountID
	rights    mailbox.Rights // of ann on Sales
	log       strings.Builder

	mu      sync.Mutex
	failing map[string]mailbox.Kind // the errors of the servers' calls of the store
}

func newFilterSite(t *testing.T) *filterSite {
	s := &filterSite{T: t, world: memory.New(memory.Options{KeywordLength: 10}), sink: smtpsink.New(t), rights: mailbox.AllRights}
	s.store = s.world.Open(memory.Node{})
	ann := mailbox.User{Name: "ann@example.org", Aliases: []string{"*@example.org", "info@example.org"}}
	boxes := []mailstore.NewMailbox{{Name: "A"}, {Name: "B"}, {Name: "Sent"}, {Name: "Spam", SpecialUse: []imap.MailboxAttr{imap.MailboxAttrJunk}}}
	ann, err := s.store.AddUser(t.Context(), ann, boxes)
	s.must(err)
	team, err := s.store.AddUser(t.Context(), mailbox.User{Name: "team@example.org"}, []mailstore.NewMailbox{{Name: "Sales"}})
	s.must(err)
	s.ann = ann.Account
	s.team = team.Account
	return s
}

func (s *filterSite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// fail makes a method of the store fail. The kind Other repairs it.
func (s *filterSite) fail(method string, kind mailbox.Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing = map[string]mailbox.Kind{method: kind}
}

func (s *filterSite) hook(_ context.Context, _ memory.Step, method string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failing[method] != mailbox.Other {
		return failed(method, s.failing[method])
	}
	return nil
}

// memoryStore is a Store without backends.
type memoryStore struct{ *memory.Store }

func (memoryStore) Narrow(candidates []auth.Recipient) []auth.Recipient { return candidates }
func (memoryStore) CheckFallback([]auth.Recipient, string, bool) error  { return nil }
func (memoryStore) DeferUnknown(context.Context, string) error          { return nil }
func (memoryStore) CheckStored(context.Context, string) error           { return nil }

// configure makes a Server one of the site's nodes.
func (s *filterSite) configure(o *Options) {
	store := s.world.Open(memory.Node{Hook: s.hook})
	o.Store = memoryStore{store}
	o.Find = store.Recipient
	o.Log = zerolog.New(s)
	o.Filters = &Filters{
		Runner:     filters.NewRunner(store),
		MTA:        &mta.Client{Address: "mta:25", Hostname: "mx.example.org", Dial: s.sink.Dial},
		Store:      store,
		Separators: "+",
		Shared:     s.shared,
	}
}

// Write receives the log.
func (s *filterSite) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *filterSite) wantLog(text string) {
	s.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !strings.Contains(s.log.String(), text) {
		s.Errorf("the log lacks %q:\n%s", text, s.log.String())
	}
}

func (s *filterSite) shared(ctx context.Context, _, name string) (SharedMailbox, error) {
	const prefix = "Other Users/team/"
	box, err := s.store.Lookup(ctx, s.team, strings.TrimPrefix(name, prefix))
	return SharedMailbox{Info: box, Prefix: prefix, Rights: s.rights}, err
}

// node returns a Server without a listener.
func (s *filterSite) node() *Server {
	names, err := auth.NewNormalizer(auth.NameOptions{DefaultDomain: "example.org", Separators: "+"})
	s.must(err)
	o := Options{Names: names, Hostname: "mx.example.org", TempDir: s.TempDir()}
	s.configure(&o)
	return New(o)
}

func (s *filterSite) script(text string) {
	s.Helper()
	const required = `require ["fileinto", "copy", "imap4flags", "mailbox", "special-use", "reject", "variables", "duplicate",
		"vacation", "vacation-seconds", "enotify", "include"];`
	editor := filters.Editor{Store: s.store, CanSend: true}
	for _, change := range []filters.Change{filters.PutScript{Name: "main", Text: required + text}, filters.SetActive{Name: "main"}} {
		_, err := editor.Apply(s.Context(), filters.Owner{Account: s.ann}, filters.Author{}, change)
		s.must(err)
	}
}

// letter returns a mail for ann that begins with more fields.
func letter(more string) string {
	return more + "From: " + stranger + "\r\nTo: ann@example.org\r\nSubject: team\r\nMessage-ID: <1@example.net>\r\n\r\ntext\r\n"
}

// deliver returns the code of the reply.
func (s *filterSite) deliver(node *Server, to, text string) string {
	s.Helper()
	return code(s.T, node.finalStatus(node.Deliver(s.Context(), to, stranger, strings.NewReader(text))))[:3]
}

// stored returns the mailbox and the flags of all messages.
func (s *filterSite) stored() string {
	s.Helper()
	var places []string
	for _, account := range []mailbox.AccountID{s.ann, s.team} {
		boxes, err := s.store.List(s.Context(), account)
		s.must(err)
		for _, box := range boxes {
			var page mailstore.Page
			s.must(s.store.Page(s.Context(), box.ID, imap.UIDSet{{Start: 1, Stop: 100}}, mailstore.FieldFlags, 100, &page))
			for _, row := range page.Rows {
				places = append(places, strings.TrimSuffix(fmt.Sprint(box.Name, row.Flags.List()), "[]"))
			}
		}
	}
	slices.Sort(places)
	return strings.Join(places, " ")
}

// sent returns the recipients of the mail that the MTA has got since the last call.
func (s *filterSite) sent() string {
	var to []string
	for _, mail := range s.sink.Take() {
		to = append(to, mail.To...)
	}
	return strings.Join(to, " ")
}

// outcome delivers a mail, and returns the reply, the stored copies and the recipients of sent mail.
func (s *filterSite) outcome(node *Server, text string) string {
	s.Helper()
	return s.deliver(node, "ann", text) + "|" + s.stored() + "|" + s.sent()
}

func (s *filterSite) want(what any, got, want string) {
	s.Helper()
	if got != want {
		s.Errorf("%v: got %q, want %q", what, got, want)
	}
}

func reader(text string) io.Reader { return strings.NewReader(text) }
