package imapserver_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A scriptedSource returns the messages that a test gives it.
type scriptedSource struct {
	messages []scriptedMessage
	failure  error // returned by Close

	asked imap.UIDSet // UIDs of the last Fetch
	open  int         // answers that are not closed
}

type scriptedMessage struct {
	uid   imap.UID
	items []mailstore.RelayedItem // without Section, which the method Item sets
}

func (r *scriptedSource) Fetch(_ context.Context, _ mailbox.ID, uids imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	r.asked = uids
	r.open++
	return &scripted{source: r, items: items, next: r.messages}
}

type scripted struct {
	withoutFlags
	source *scriptedSource
	items  *imapwire.FetchItems
	now    scriptedMessage
	next   []scriptedMessage
}

func (s *scripted) Next() imap.UID {
	if len(s.next) == 0 {
		return 0
	}
	s.now, s.next = s.next[0], s.next[1:]
	return s.now.uid
}

func (s *scripted) Item() *mailstore.RelayedItem {
	if len(s.now.items) == 0 {
		return nil
	}
	item := s.now.items[0]
	s.now.items = s.now.items[1:]
	if item.Name == "" {
		item.Section = &s.items.Sections[0]
	}
	return &item
}

func (s *scripted) Close() error {
	s.source.open--
	return s.source.failure
}

func size(n string) mailstore.RelayedItem {
	return mailstore.RelayedItem{Name: "RFC822.SIZE", Value: []byte(n)}
}

func text(s string, cut error) mailstore.RelayedItem {
	item := mailstore.RelayedItem{Size: int64(len(s)), Data: strings.NewReader(s)}
	if cut != nil {
		item.Data = io.MultiReader(strings.NewReader(s[:1]), brokenReader{cut})
	}
	return item
}

type brokenReader struct{ err error }

func (r brokenReader) Read([]byte) (int, error) { return 0, r.err }

// TestRemoteFetch shows the responses to FETCH for complete and incomplete answers of a backend.
func TestRemoteFetch(t *testing.T) {
	cut := &mailbox.Error{Kind: mailbox.Unavailable, Op: "fetch"}
	closed := "(closed)"
	for name, c := range map[string]struct {
		messages []scriptedMessage
		failure  error
		command  string
		want     string
	}{
		"all": {[]scriptedMessage{{1, []mailstore.RelayedItem{size("5"), text("ab", nil)}}, {3, []mailstore.RelayedItem{size("6"), text("", nil)}}}, nil,
			"FETCH 1,3 (RFC822.SIZE BODY.PEEK[1])",
			"* 1 FETCH (RFC822.SIZE 5 BODY[1] {2}\r\nab)\r\n* 3 FETCH (RFC822.SIZE 6 BODY[1] {0}\r\n)\r\n. OK FETCH completed\r\n"},
		"seen": {[]scriptedMessage{{2, []mailstore.RelayedItem{text("a\x00", nil)}}}, nil,
			"FETCH 2 BODY[]", "* 2 FETCH (FLAGS (\\Seen \\Recent) BODY[] {2}\r\na\x80)\r\n. OK FETCH completed\r\n"},
		"flags are the view's": {[]scriptedMessage{{2, []mailstore.RelayedItem{size("5")}}}, nil,
			"UID FETCH 2 (FLAGS RFC822.SIZE MODSEQ)", "* OK [HIGHESTMODSEQ 4] highest mod-sequence\r\n* 2 FETCH (UID 2 FLAGS (\\Recent) MODSEQ (3) RFC822.SIZE 5)\r\n. OK UID FETCH completed\r\n"},
		"no such part": {[]scriptedMessage{{2, []mailstore.RelayedItem{{}}}}, nil,
			"FETCH 2 BODY.PEEK[7]", "* 2 FETCH (BODY[7] NIL)\r\n. OK FETCH completed\r\n"},
		"literal8": {[]scriptedMessage{{2, []mailstore.RelayedItem{{Size: 1, Data: strings.NewReader("\x00"), Binary: true}}}}, nil,
			"FETCH 2 BINARY.PEEK[1]", "* 2 FETCH (BINARY[1] ~{1}\r\n\x00)\r\n. OK FETCH completed\r\n"},
		"BINARY.SIZE": {[]scriptedMessage{{2, []mailstore.RelayedItem{{Size: 12}}}}, nil,
			"FETCH 2 BINARY.SIZE[1]", "* 2 FETCH (BINARY.SIZE[1] 12)\r\n. OK FETCH completed\r\n"},
		"others, twice, in any order": {[]scriptedMessage{
			{9, []mailstore.RelayedItem{size("9")}}, {3, []mailstore.RelayedItem{size("3")}}, {3, []mailstore.RelayedItem{size("3")}},
			{2, []mailstore.RelayedItem{size("2")}}, {1, []mailstore.RelayedItem{size("1")}}}, nil,
			"FETCH 1,3 RFC822.SIZE", "* 3 FETCH (RFC822.SIZE 3)\r\n* 1 FETCH (RFC822.SIZE 1)\r\n. OK FETCH completed\r\n"},
		"gone there":         {nil, nil, "FETCH 2 RFC822.SIZE", ". OK [EXPUNGEISSUED] some of the messages no longer exist\r\n"},
		"gone there, by UID": {nil, nil, "UID FETCH 2 RFC822.SIZE", ". OK UID FETCH completed\r\n"},
		"it says so":         {nil, &mailbox.Error{Kind: mailbox.Expunged, Op: "fetch"}, "UID FETCH 2 RFC822.SIZE", ". OK UID FETCH completed\r\n"},
		"not to be decoded": {[]scriptedMessage{{1, []mailstore.RelayedItem{text("ab", nil)}}}, &mailbox.Error{Kind: mailbox.Cannot, Op: "fetch", Err: message.ErrUnknownEncoding},
			"FETCH 1:2 BINARY.PEEK[1]", "* 1 FETCH (BINARY[1] {2}\r\nab)\r\n. NO [UNKNOWN-CTE] unknown content transfer encoding\r\n"},
		"not there":          {nil, cut, "FETCH 2 RFC822.SIZE", ". NO [UNAVAILABLE] temporarily unavailable\r\n"},
		"not there, to read": {nil, cut, "FETCH 2 BODY[]", ". NO [UNAVAILABLE] temporarily unavailable\r\n"},
		"between messages": {[]scriptedMessage{{1, []mailstore.RelayedItem{size("5")}}}, cut,
			"FETCH 1:2 RFC822.SIZE", "* 1 FETCH (RFC822.SIZE 5)\r\n. NO [UNAVAILABLE] temporarily unavailable\r\n"},
		"between items": {[]scriptedMessage{{1, []mailstore.RelayedItem{size("5")}}}, cut,
			"FETCH 1 (UID RFC822.SIZE BODY.PEEK[])", "* 1 FETCH (UID 1 RFC822.SIZE 5)\r\n. NO [UNAVAILABLE] temporarily unavailable\r\n"},
		"an item less": {[]scriptedMessage{{1, []mailstore.RelayedItem{size("5")}}}, nil,
			"FETCH 1 (UID RFC822.SIZE BODY.PEEK[])", "* 1 FETCH (UID 1 RFC822.SIZE 5)\r\n. NO [UNAVAILABLE] some of the data could not be fetched\r\n"},
		"in a literal": {[]scriptedMessage{{1, []mailstore.RelayedItem{text("abc", cut)}}}, cut,
			"FETCH 1 BODY.PEEK[]", closed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				source := &scriptedSource{messages: c.messages, failure: c.failure}
				conn := openUpstream(t, &fakeUpstream{backend: &fakeBackend{source: source}})
				conn.Send(". " + c.command + "\r\n")
				synctest.Wait()
				got := conn.Received()
				if conn.Closed() && !strings.Contains(got, "\r\n. ") {
					got = closed
				}
				if got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if source.open != 0 {
					t.Error("the answer was not closed")
				}
				if conn.Closed() {
					return
				}
				conn.Send(". NOOP\r\n")
				synctest.Wait()
				if got := conn.Received(); got != ". OK NOOP completed\r\n" {
					t.Errorf("after it: %q", got)
				}
			})
		})
	}
}

// TestRemoteFetchExpunged shows that the server does not ask a source for messages that the view knows to
// be expunged, and that it ignores them in the source's answer.
func TestRemoteFetchExpunged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		source := &scriptedSource{messages: []scriptedMessage{{1, []mailstore.RelayedItem{size("1")}}, {2, []mailstore.RelayedItem{size("2")}}, {3, []mailstore.RelayedItem{size("3")}}}}
		store := &fakeUpstream{backend: &fakeBackend{source: source}}
		conn := openUpstream(t, store)
		remove(t, store, 2)
		conn.Send(". FETCH 1:3 RFC822.SIZE\r\n")
		synctest.Wait()
		want := "* 1 FETCH (RFC822.SIZE 1)\r\n* 3 FETCH (RFC822.SIZE 3)\r\n. OK [EXPUNGEISSUED] some of the messages no longer exist\r\n"
		if got := conn.Received(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := source.asked.String(); got != "1,3" {
			t.Errorf("the source was asked for %s, want 1,3", got)
		}
	})
}

// remove expunges a message directly in the store.
func remove(t *testing.T, store *fakeUpstream, uid imap.UID) {
	t.Helper()
	set := imap.UIDSetNum(uid)
	alice, err := store.User(t.Context(), "alice")
	if err != nil {
		t.Fatal(err)
	}
	inbox, err := store.Lookup(t.Context(), alice.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	_, err = store.UpdateFlags(t.Context(), inbox.ID, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.Flags{System: mailbox.Deleted}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.Expunge(t.Context(), inbox.ID, set); err != nil {
		t.Fatal(err)
	}
}

// openUpstream serves a store with three messages and selects INBOX.
func openUpstream(t *testing.T, store *fakeUpstream) *imaptest.Conn {
	t.Helper()
	for range 3 {
		store.mail = append(store.mail, "Subject: x\r\n\r\n")
	}
	conn := serveUpstream(t, store, imapserver.DefaultSettings()).Connect()
	conn.Send(". LOGIN alice secret\r\n. SELECT INBOX\r\n")
	synctest.Wait()
	if got := conn.Received(); !strings.Contains(got, "SELECT completed") {
		t.Fatal(got)
	}
	return conn
}

var errBroken = errors.New("broken")

// A scriptedSearcher returns the result that a test gives it.
type scriptedSearcher struct {
	finds imap.UIDSet
	err   error
	asked []string
	uids  []string
}

func (s *scriptedSearcher) Search(_ context.Context, _ mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	s.asked = append(s.asked, spell(key))
	s.uids = append(s.uids, uids.String())
	return s.finds, s.err
}

// spell returns a key as text, to compare it.
func spell(key imapwire.SearchKey) string {
	list := func(op string, keys []imapwire.SearchKey) string {
		for _, k := range keys {
			op += " " + spell(k)
		}
		return "(" + op + ")"
	}
	switch k := key.(type) {
	case imapwire.SearchAnd:
		return list("AND", k)
	case imapwire.SearchOr:
		return list("OR", k)
	case imapwire.SearchNot:
		return list("NOT", []imapwire.SearchKey{k.Key})
	case imapwire.SearchText:
		return "TEXT " + k.Text
	case imapwire.SearchSize:
		return "SIZE"
	case imapwire.SearchDate:
		return "DATE"
	}
	return "?"
}

// TestSearcher shows which search keys the server passes to a backend, for which messages, and
// how it uses the result.
func TestSearcher(t *testing.T) {
	finds := imap.UIDSet{{Start: 2, Stop: 9}}
	for name, c := range map[string]struct {
		search string
		err    error
		want   string
		asked  string // "KEY of UIDS"
	}{
		"flags only":        {"SEARCH UNFLAGGED", nil, "* SEARCH 2 3\r\n. OK SEARCH completed\r\n", ""},
		"text":              {"SEARCH TEXT a", nil, "* SEARCH 2 3\r\n. OK SEARCH completed\r\n", "TEXT a of 1:3"},
		"among candidates":  {"SEARCH UID 1:2 TEXT a", nil, "* SEARCH 2\r\n. OK SEARCH completed\r\n", "TEXT a of 1:2"},
		"none of them":      {"SEARCH FLAGGED SEEN TEXT a", nil, "* SEARCH\r\n. OK SEARCH completed\r\n", ""},
		"all at once":       {"SEARCH UNFLAGGED TEXT a LARGER 3 NOT BODY b", nil, "* SEARCH 2 3\r\n. OK SEARCH completed\r\n", "(AND TEXT a SIZE (NOT TEXT b)) of 2:3"},
		"with flags":        {"SEARCH OR FLAGGED TEXT a", nil, "* SEARCH 1 2 3\r\n. OK SEARCH completed\r\n", "TEXT a of 1:3"},
		"without flags":     {"SEARCH OR SENTON 1-Jan-2000 TEXT a", nil, "* SEARCH 2 3\r\n. OK SEARCH completed\r\n", "(OR DATE TEXT a) of 1:3"},
		"not":               {"SEARCH NOT (FLAGGED TEXT a)", nil, "* SEARCH 1 2 3\r\n. OK SEARCH completed\r\n", "TEXT a of 1:3"},
		"saved":             {"SEARCH RETURN (SAVE COUNT) TEXT a", nil, "* ESEARCH (TAG \".\") COUNT 2\r\n. OK SEARCH completed\r\n", "TEXT a of 1:3"},
		"not there":         {"SEARCH TEXT a", &mailbox.Error{Kind: mailbox.Unavailable, Op: "search"}, ". NO [UNAVAILABLE] temporarily unavailable\r\n", "TEXT a of 1:3"},
		"too many times":    {"SEARCH" + strings.Repeat(" OR SEEN SMALLER 5", 65), nil, ". NO [LIMIT] the search mixes texts and flags in too many places\r\n", ""},
		"an error of ours":  {"SEARCH TEXT a", errBroken, ". NO [SERVERBUG] internal error\r\n", "TEXT a of 1:3"},
		"expunged meantime": {"SEARCH TEXT gone", nil, "* SEARCH 3\r\n. OK SEARCH completed\r\n", "TEXT gone of 1,3"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				searcher := &scriptedSearcher{finds: finds, err: c.err}
				// Without mod-sequences, this node has all flags.
				store := &fakeUpstream{backend: &fakeBackend{searcher: searcher}, traits: mailstore.Traits{Lacks: mailstore.ModSeqs}}
				conn := openUpstream(t, store)
				conn.Send(". STORE 1 +FLAGS.SILENT (\\Flagged)\r\n")
				synctest.Wait()
				conn.Received()
				if strings.HasSuffix(c.search, "gone") {
					remove(t, store, 2)
				}
				conn.Send(". " + c.search + "\r\n")
				synctest.Wait()
				if got := conn.Received(); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
				asked := ""
				if len(searcher.asked) > 0 {
					asked = strings.Join(searcher.asked, "; ") + " of " + searcher.uids[0]
				}
				if asked != c.asked {
					t.Errorf("asked %q, want %q", asked, c.asked)
				}
			})
		})
	}
}
