package imapserver_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

// A searchModel finds the right result of a search by comparing each mail with the keys. It also
// serves as the index of a server: then it returns the matching messages and some others, or fails.
// The UIDs of its mails count from 1; mails with odd UIDs are \Seen.
type searchModel struct {
	mails  []string
	parsed []*message.Message
	seed   atomic.Uint32 // chooses the other messages; 0: Search fails
	asked  atomic.Int32
}

func newSearchModel(mails []string) *searchModel {
	m := &searchModel{mails: mails}
	for _, mail := range mails {
		p := message.NewParser(message.Limits{})
		_, _ = p.Write([]byte(mail))
		m.parsed = append(m.parsed, p.Finish())
	}
	return m
}

func (m *searchModel) Search(_ context.Context, _ mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	m.asked.Add(1)
	seed := m.seed.Load()
	if seed == 0 {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "search"}
	}
	var found imap.UIDSet
	for uid := range m.mails {
		if n := uint32(uid) + 1; uids.Contains(imap.UID(n)) && (m.match(key, uid) || seed*n%7 < 3) {
			found.AddNum(imap.UID(n))
		}
	}
	return found, nil
}

// match evaluates a key for the mail with index i.
func (m *searchModel) match(key imapwire.SearchKey, i int) bool {
	parsed, mail := m.parsed[i], m.mails[i]
	switch k := key.(type) {
	case imapwire.SearchAnd:
		return !slices.ContainsFunc(k, func(k imapwire.SearchKey) bool { return !m.match(k, i) })
	case imapwire.SearchOr:
		return slices.ContainsFunc(k, func(k imapwire.SearchKey) bool { return m.match(k, i) })
	case imapwire.SearchNot:
		return !m.match(k.Key, i)
	case imapwire.SearchFlag:
		return i%2 == 0
	case imapwire.SearchSize:
		if k.Larger {
			return int64(len(mail)) > k.Size
		}
		return int64(len(mail)) < k.Size
	case imapwire.SearchText:
		x := message.NewMatcher(k.Text)
		switch {
		case k.Envelope:
			return x.Envelope(parsed, k.Field)
		case k.In == imapwire.InHeader:
			r := parsed.Root.Header()
			return x.Header([]byte(mail[r.Start:r.End]), k.Field)
		}
		found, err := x.Text(parsed, strings.NewReader(mail), k.In == imapwire.InText)
		return found && err == nil
	}
	panic(fmt.Sprintf("key %T", key))
}

// command returns a key as a client writes it in SEARCH.
func command(key imapwire.SearchKey) string {
	join := func(keys []imapwire.SearchKey) (list []string) {
		for _, k := range keys {
			list = append(list, command(k))
		}
		return list
	}
	switch k := key.(type) {
	case imapwire.SearchAnd:
		return "(" + strings.Join(join(k), " ") + ")"
	case imapwire.SearchOr:
		return "OR " + strings.Join(join(k), " ")
	case imapwire.SearchNot:
		return "NOT " + command(k.Key)
	case imapwire.SearchFlag:
		return "SEEN"
	case imapwire.SearchSize:
		return fmt.Sprintf("%s %d", map[bool]string{true: "LARGER", false: "SMALLER"}[k.Larger], k.Size)
	case imapwire.SearchText:
		name := map[imapwire.SearchIn]string{imapwire.InBody: "BODY", imapwire.InText: "TEXT", imapwire.InHeader: "HEADER " + k.Field}[k.In]
		if k.Envelope {
			name = k.Field
		}
		return name + ` "` + k.Text + `"`
	}
	panic(fmt.Sprintf("key %T", key))
}

// searchKeys generates keys that some mails match and others do not.
func searchKeys(mails []string) *rapid.Generator[imapwire.SearchKey] {
	text := rapid.Custom(func(t *rapid.T) imapwire.SearchKey {
		words := strings.FieldsFunc(rapid.SampledFrom(mails).Draw(t, "mail"), func(r rune) bool { return r <= ' ' || r >= 0x7f || r == '"' || r == '\\' })
		k := imapwire.SearchText{Text: rapid.SampledFrom(words).Draw(t, "word")}
		if n := rapid.IntRange(1, 4).Draw(t, "length"); n < len(k.Text) {
			k.Text = k.Text[:n]
		}
		switch rapid.IntRange(0, 3).Draw(t, "in") {
		case 0:
			k.In = imapwire.InBody
		case 1:
			k.In = imapwire.InText
		case 2:
			k.Field = rapid.SampledFrom([]string{"Received", "Content-Type", "Message-ID"}).Draw(t, "field")
		default:
			k.Field, k.Envelope = rapid.SampledFrom([]string{"FROM", "TO", "CC", "SUBJECT"}).Draw(t, "member"), true
		}
		return k
	})
	flag := rapid.Just[imapwire.SearchKey](imapwire.SearchFlag(imap.FlagSeen))
	size := rapid.Custom(func(t *rapid.T) imapwire.SearchKey {
		return imapwire.SearchSize{Larger: rapid.Bool().Draw(t, "larger"), Size: int64(len(rapid.SampledFrom(mails).Draw(t, "mail")))}
	})
	key := rapid.OneOf(text, text, flag, size)
	for range 2 {
		inner := key
		key = rapid.OneOf(inner,
			rapid.Custom(func(t *rapid.T) imapwire.SearchKey {
				return imapwire.SearchAnd(rapid.SliceOfN(inner, 1, 3).Draw(t, "and"))
			}),
			rapid.Custom(func(t *rapid.T) imapwire.SearchKey {
				return imapwire.SearchOr(rapid.SliceOfN(inner, 2, 2).Draw(t, "or"))
			}),
			rapid.Custom(func(t *rapid.T) imapwire.SearchKey { return imapwire.SearchNot{Key: inner.Draw(t, "not")} }))
	}
	return key
}

// TestSearchIndex: SEARCH finds the same messages without an index, with an index that also returns
// wrong messages, and with an index that fails.
func TestSearchIndex(t *testing.T) {
	t.Parallel()
	mails := messagetest.Mails(5, 40)
	model := newSearchModel(mails)
	h := newHost(t, imapserver.DefaultSettings())
	h.add(mails)
	plain, indexed := h.beside(model)

	keys := searchKeys(mails)
	rapid.Check(t, func(t *rapid.T) {
		key := keys.Draw(t, "key")
		model.seed.Store(rapid.Uint32Range(0, 20).Draw(t, "seed"))
		want := "* SEARCH"
		for i := range mails {
			if model.match(key, i) {
				want += fmt.Sprint(" ", i+1)
			}
		}
		for name, c := range map[string]*client{"without": plain, "with": indexed} {
			if got := c.ok("SEARCH " + command(key)); len(got) != 1 || got[0] != want {
				t.Fatalf("%s: %s index %q, want %q", command(key), name, got, want)
			}
		}
	})
	if model.asked.Load() == 0 {
		t.Error("the index was not asked")
	}
	model.seed.Store(0)
	indexed.ok("SEARCH BODY a")
	if !strings.Contains(h.log.String(), "search index failed") {
		t.Error("no log line about the failed index")
	}
}

// TestSearchEnds: a SEARCH for the ends of its result, or for remembered matches, has the answer of a
// search that reads all messages.
func TestSearchEnds(t *testing.T) {
	t.Parallel()
	mails := messagetest.Mails(5, 120)
	model := newSearchModel(mails)
	model.seed.Store(3)
	h := newHost(t, imapserver.DefaultSettings())
	h.add(mails)
	plain, indexed := h.beside(search.NewMemory(model, 1<<20))
	keys := rapid.SampledFrom(rapid.SliceOfN(searchKeys(mails), 25, 25).Example(1)) // few, so that they are repeated
	answer := func(c *client, command string) string {
		_, found, _ := strings.Cut(strings.Join(c.ok(command), " "), `")`)
		return found
	}
	rapid.Check(t, func(t *rapid.T) {
		key := command(keys.Draw(t, "key")) + rapid.SampledFrom([]string{"", "", " MODSEQ 1", " 20:100"}).Draw(t, "more")
		from, to := rapid.IntRange(1, 60).Draw(t, "from"), rapid.IntRange(1, 60).Draw(t, "to")
		options := rapid.SampledFrom([]string{"MIN", "MAX", "MIN MAX"}).Draw(t, "extremes")
		if page := rapid.SampledFrom([]string{"", "PARTIAL %d:%d", "PARTIAL -%d:-%d"}).Draw(t, "page"); page != "" {
			options = rapid.SampledFrom([]string{"", options + " "}).Draw(t, "with") + fmt.Sprintf(page, from, to)
		}
		// With COUNT, all messages are read. MODSEQ is then that of all matches.
		other := regexp.MustCompile(` (COUNT|MODSEQ) \d+`)
		want := other.ReplaceAllString(answer(plain, "SEARCH RETURN ("+options+" COUNT) "+key), "")
		got, unindexed := answer(indexed, "SEARCH RETURN ("+options+") "+key), answer(plain, "SEARCH RETURN ("+options+") "+key)
		if got != unindexed || other.ReplaceAllString(got, "") != want {
			t.Fatalf("%s %s: %q with the index, %q without, want %q", options, key, got, unindexed, want)
		}
		if all := "SEARCH RETURN (ALL) " + key; rapid.Bool().Draw(t, "all") && answer(indexed, all) != answer(plain, all) {
			t.Fatalf("%s: %q with the index, %q without", all, answer(indexed, all), answer(plain, all))
		}
	})
}

// A textCounter counts the messages whose text was read.
type textCounter struct {
	imapserver.Store
	read atomic.Int32
}

func (s *textCounter) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	err := s.Store.Page(ctx, box, uids, fields, limit, p)
	if fields&mailstore.FieldBody != 0 {
		s.read.Add(int32(len(p.Rows)))
	}
	return err
}

// TestSearchReadsLittle: the first page reads few messages, and no match is read twice.
func TestSearchReadsLittle(t *testing.T) {
	t.Parallel()
	mails := slices.Repeat([]string{"Subject: x\r\n\r\nbudget\r\n"}, 200)
	model := newSearchModel(mails)
	model.seed.Store(1)
	h := newHost(t, imapserver.DefaultSettings())
	h.add(mails)
	store := &textCounter{Store: h.options.Store}
	h.options.Store = store
	_, c := h.beside(search.NewMemory(model, 1<<20))
	for _, step := range []struct {
		options, want string
		read          int32
	}{{"MIN", "MIN 1", 17}, {"PARTIAL -1:-10", "191:200)", 26}, {"COUNT", "COUNT 200", 157}, {"ALL", "ALL 1:200", 0}} {
		got := c.ok("SEARCH RETURN (" + step.options + ") BODY budget")[0]
		if read := store.read.Swap(0); !strings.HasSuffix(got, step.want) || read != step.read {
			t.Errorf("%s: %q after %d messages, want %q after %d", step.options, got, read, step.want, step.read)
		}
	}
}

// TestSearchFuzzyIndex: FUZZY finds the same messages, with the same relevancy, with and without
// the real index.
func TestSearchFuzzyIndex(t *testing.T) {
	t.Parallel()
	mails := messagetest.Mails(6, 120)
	h := newHost(t, imapserver.DefaultSettings())
	h.add(mails)
	store := h.store
	inbox, err := store.Lookup(t.Context(), h.user.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	if err := search.NewMaintainer(search.Options{Store: store}, func(int) {}).Complete(t.Context(), inbox.ID); err != nil {
		t.Fatal(err)
	}
	searcher := search.NewSearcher(store, nil, zerolog.Nop())
	plain, indexed := h.beside(searcher)
	words := strings.Fields("message quotes backslashes subject hopper babbage lovelace yamada müller grüße köln attached newsletter")
	hurried := strings.NewReplacer("ü", "u", "ö", "o", "é", "e", "ß", "ss")
	rapid.Check(t, func(t *rapid.T) {
		word := []rune(rapid.SampledFrom(words).Draw(t, "word"))
		if rapid.Bool().Draw(t, "accents") {
			word = []rune(hurried.Replace(string(word)))
		}
		if rapid.Bool().Draw(t, "wrong") {
			word[rapid.IntRange(0, len(word)-1).Draw(t, "letter")] = rapid.SampledFrom([]rune("aeüxé")).Draw(t, "typed")
		}
		key := rapid.SampledFrom([]string{"TEXT", "BODY", "SUBJECT", "FROM", "TO", "NOT TEXT"}).Draw(t, "key")
		command := fmt.Sprintf("SEARCH RETURN (ALL RELEVANCY) FUZZY %s {%d+}\r\n%s", key, len(string(word)), string(word))
		cut := func(c *client) string { _, found, _ := strings.Cut(c.ok(command)[0], ")"); return found }
		if with, without := cut(indexed), cut(plain); with != without {
			t.Fatalf("%s: %q with the index, %q without", command, with, without)
		}
	})
	var stats search.Stats
	if searcher.AddTo(&stats); stats.Excluded == 0 {
		t.Error("the index has excluded no message")
	}
}

// add adds mails to alice's INBOX. The first, third, ... are \Seen.
func (h *host) add(mails []string) {
	t := h.t
	inbox, err := h.store.Lookup(t.Context(), h.user.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	for i, mail := range mails {
		draft, err := h.store.Receive(t.Context(), strings.NewReader(mail), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		m := mailstore.Incoming{Draft: draft, Received: time.Unix(1e9, 0)}
		if i%2 == 0 {
			m.Flags = mailbox.NewFlags(imap.FlagSeen)
		}
		if _, err := h.store.Append(t.Context(), inbox.ID, []mailstore.Incoming{m}); err != nil {
			t.Fatal(err)
		}
		draft.Discard()
	}
}

// beside starts a second server, which has an index. It returns a client of each server, with INBOX
// selected.
func (h *host) beside(index mailstore.Searcher) (plain, indexed *client) {
	plain = h.login(h.listen(imapserver.ListenerOptions{}))
	plain.ok("SELECT INBOX")
	unindexed := h.server
	h.options.Index = index
	var err error
	if h.server, err = imapserver.New(h.options); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = unindexed.Shutdown(context.Background()) })
	indexed = h.login(h.listen(imapserver.ListenerOptions{}))
	indexed.ok("SELECT INBOX")
	return plain, indexed
}

// partlyRead is an index without the attachments of the messages 2 and 3. It excludes no message.
type partlyRead struct{}

func (partlyRead) Search(_ context.Context, _ mailbox.ID, uids imap.UIDSet, _ imapwire.SearchKey) (imap.UIDSet, error) {
	return uids, nil
}

func (partlyRead) Attachments(_ context.Context, _ mailbox.ID, uids imap.UIDSet, text string) (imap.UIDSet, error) {
	if text != mailstore.LeftOut {
		return nil, nil
	}
	return uidset.Intersect(uids, imap.UIDSet{{Start: 2, Stop: 3}}), nil
}

// TestSearchLeavesOut: the client is told if the index lacks attachments of the messages that it
// searches by their text.
func TestSearchLeavesOut(t *testing.T) {
	t.Parallel()
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(4, 100)
	_, c := h.beside(partlyRead{})
	for keys, want := range map[string]string{
		"BODY message":           "* OK messages with attachments that were not searched: 2",
		"OR SEEN TEXT message":   "* OK messages with attachments that were not searched: 2",
		"UID 3:4 TEXT \"age 3\"": "* OK messages with attachments that were not searched: 1",
		"1 BODY message":         "",
		"SUBJECT message":        "",
	} {
		got := c.ok("SEARCH " + keys)
		if said := len(got) > 1; said != (want != "") || said && got[0] != want {
			t.Errorf("%s: %q, want %q", keys, got, want)
		}
	}
}
