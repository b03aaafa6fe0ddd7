//go:build linux

package opensearch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/opensearchtest"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/message/messagetest"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// server starts one server for all tests.
var server = sync.OnceValues(func() (_ *opensearchtest.Server, err error) {
	started, err = opensearchtest.Start()
	return started, err
})

// started is nil if no test has needed the server.
var started *opensearchtest.Server

func TestMain(m *testing.M) {
	code := m.Run()
	if started != nil {
		if err := started.Close(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// A testMailbox is one mailbox in a store in memory, with an index in a real server.
type testMailbox struct {
	testing.TB
	*memory.Store
	*Index
	ctx     context.Context
	account mailbox.AccountID
	box     mailbox.ID
	mu      sync.Mutex
	events  []mailbox.Event // not handled yet
}

func newTestMailbox(t testing.TB) *testMailbox {
	s, err := server()
	if errors.Is(err, opensearchtest.ErrMissing) && !testhost.Thorough() {
		t.Skip(err)
	}
	p := &testMailbox{TB: t, ctx: context.Background()}
	p.must(err)
	p.Store = memory.New(memory.Options{}).Open(memory.Node{Publish: func(events []mailbox.Event) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.events = append(p.events, events...)
	}})
	u, err := p.AddUser(p.ctx, mailbox.User{Name: "ada"}, nil)
	p.must(err)
	p.account = u.Account
	info, err := p.Lookup(p.ctx, u.Account, mailbox.Inbox)
	p.must(err)
	p.box = info.ID
	p.Index, err = New(Options{URL: s.URL, Index: "test-" + mailbox.NewID().String(), Timeout: 2 * time.Minute, Request: 1 << 20, Shards: 2, Store: p.Store, Log: zerolog.New(zerolog.NewTestWriter(t))})
	p.must(err)
	t.Cleanup(func() {
		p.Index.Close()
		if err := s.Delete(p.name); err != nil {
			t.Error(err)
		}
	})
	return p
}

func (p *testMailbox) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *testMailbox) add(mails ...string) {
	p.Helper()
	for _, m := range mails {
		d, err := p.Receive(p.ctx, strings.NewReader(m), 1<<30)
		p.must(err)
		_, err = p.Append(p.ctx, p.box, []mailstore.Incoming{{Draft: d}})
		p.must(err)
		d.Discard()
	}
}

func (p *testMailbox) expunge(uids ...imap.UID) {
	p.Helper()
	var set imap.UIDSet
	set.AddNum(uids...)
	_, err := p.UpdateFlags(p.ctx, p.box, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)})
	p.must(err)
	_, err = p.Expunge(p.ctx, p.box, set)
	p.must(err)
}

// handleAll handles all events so far, as the durable group does.
func (p *testMailbox) handleAll() {
	p.Helper()
	p.mu.Lock()
	events := p.events
	p.events = nil
	p.mu.Unlock()
	for _, e := range events {
		p.must(p.handle(p.ctx, durable.Delivery{Events: []mailbox.Event{e}, Attempt: 1}))
	}
}

func (p *testMailbox) live() imap.UIDSet {
	p.Helper()
	s, err := p.Snapshot(p.ctx, p.box)
	p.must(err)
	return s.UIDs
}

func (p *testMailbox) search(key imapwire.SearchKey) imap.UIDSet {
	p.Helper()
	found, err := p.Index.Search(p.ctx, p.box, p.live(), key)
	p.must(err)
	return found
}

func body(text string) imapwire.SearchText {
	return imapwire.SearchText{In: imapwire.InBody, Text: text}
}

// check compares the index with the store, and returns the status of the index.
func (p *testMailbox) check() (indexed, waiting int) {
	p.Helper()
	m := p.Maintainer(0, func(int) {})
	faults, err := m.Verify(p.ctx, p.box)
	p.must(err)
	if len(faults) > 0 {
		p.Fatal(faults)
	}
	s, err := m.Status(p.ctx, p.box)
	p.must(err)
	return s.Indexed, s.Waiting
}

// TestSearch: the engine never leaves out a match, for odd mails and any part of their text.
func TestSearch(t *testing.T) {
	p := newTestMailbox(t)
	written, count := 150, 300
	if testing.Short() {
		written, count = 40, 60
	}
	mails := messagetest.Mails(1, written)
	for _, o := range messagetest.Oddities() {
		if len(o.Mail) < 100_000 {
			mails = append(mails, o.Mail)
		}
	}
	mails = append(mails, "Subject: =?utf-8?B?5bGx55Sw?= \r\nContent-Type: text/plain; charset=utf-8\r\n\r\n漢字かな交じり文 😀 Кириллица العربية\r\n")
	p.add(mails...)
	p.must(p.Maintainer(0, func(int) {}).Complete(p.ctx, p.box))
	if indexed, waiting := p.check(); indexed != len(mails) || waiting != 0 {
		t.Fatalf("%d messages: %d indexed, %d wait", len(mails), indexed, waiting)
	}
	type content struct {
		uid imap.UID
		m   *message.Message
		mailstore.Body
	}
	var contents []content
	var page mailstore.Page
	p.must(p.Page(p.ctx, p.box, p.live(), mailstore.FieldStructure, 1<<20, &page))
	for _, row := range page.Rows {
		m, err := message.Decode(row.Structure)
		p.must(err)
		b, err := p.Body(p.ctx, p.box, row.UID)
		p.must(err)
		defer b.Close()
		contents = append(contents, content{row.UID, m, b})
	}
	r := rand.New(rand.NewPCG(1, 1))
	needles := []string{"山田", "山", "漢字か", "😀 Кир", "ИЛЛИЦ", "عرب", "a\r\nb", "ü", "GRÜSS"}
	for len(needles) < count {
		m := mails[r.IntN(len(mails))]
		at := r.IntN(len(m))
		needles = append(needles, strings.ToValidUTF8(m[at:min(len(m), at+1+r.IntN(20))], ""))
	}
	excluded := 0
	for _, needle := range needles {
		x := message.NewMatcher(needle)
		for _, in := range []imapwire.SearchIn{imapwire.InBody, imapwire.InText} {
			found := p.search(imapwire.SearchText{In: in, Text: needle})
			for _, c := range contents {
				if ok, err := x.Text(c.m, c.Body, in == imapwire.InText); err != nil || ok && !found.Contains(c.uid) {
					t.Errorf("%q in message %d is not found (%v)", needle, c.uid, err)
				}
			}
			excluded += len(mails) - int(uidset.Count(found))
		}
	}
	if excluded < count/2*len(mails) { // a quarter of all
		t.Errorf("only %d messages are excluded by %d searches", excluded, 2*len(needles))
	}
}

// TestKeys: the engine understands AND, OR, header fields and long queries.
func TestKeys(t *testing.T) {
	p := newTestMailbox(t)
	p.hits = 7 // so that most answers come in pieces
	for i := range 60 {
		p.add(fmt.Sprintf("Subject: number %04d\r\nX-Parity: %s\r\n\r\nthe lantern %c%c%c\r\n", i, []string{"even", "odd"}[i%2], 'a'+i%3, 'a'+i%3, 'a'+i%3))
	}
	p.must(p.Maintainer(0, func(int) {}).Complete(p.ctx, p.box))
	var many imapwire.SearchOr
	for i := range maxWords / 2 {
		many = append(many, body(fmt.Sprintf("word%d %s", i, strings.Repeat("x", 500))))
	}
	deep := imapwire.SearchKey(body("aaa"))
	for range 100 {
		deep = imapwire.SearchAnd{imapwire.SearchOr{deep, body("nothing")}, body("lantern")}
	}
	for name, c := range map[string]struct {
		key  imapwire.SearchKey
		want int
	}{
		"all":              {body("ANTER"), 60},
		"none":             {body("lanterns"), 0},
		"header":           {imapwire.SearchText{In: imapwire.InHeader, Field: "Subject", Text: "Number 003"}, 11}, // 0003 too
		"a short word":     {imapwire.SearchText{In: imapwire.InHeader, Field: "Subject", Text: "Number 03"}, 60},
		"body in header":   {imapwire.SearchText{In: imapwire.InHeader, Field: "Subject", Text: "lantern"}, 0},
		"header in body":   {body("number"), 0},
		"anywhere":         {imapwire.SearchText{In: imapwire.InText, Text: "number 002"}, 11},
		"and":              {imapwire.SearchAnd{body("aaa"), imapwire.SearchText{In: imapwire.InHeader, Field: "X-Parity", Text: "odd"}}, 10},
		"and not":          {imapwire.SearchAnd{body("aaa"), imapwire.SearchNot{Key: body("lantern")}}, 20},
		"or":               {imapwire.SearchOr{body("aaa"), body("bbb")}, 40},
		"or a short text":  {imapwire.SearchOr{body("aaa"), body("b")}, 60},
		"a field's name":   {imapwire.SearchText{In: imapwire.InHeader, Field: "X-Parity"}, 60},
		"two lines":        {body("aaa\r\nlantern"), 20},
		"many long texts":  {many, 0},
		"too many texts":   {append(slices.Clone(many), many...), 60},
		"a deep condition": {deep, 60},
	} {
		if got := uidset.Count(p.search(c.key)); int(got) != c.want {
			t.Errorf("%s: %d messages, want %d", name, got, c.want)
		}
	}
}

// TestHandle: the events of the store keep the engine up to date.
func TestHandle(t *testing.T) {
	p := newTestMailbox(t)
	mails := messagetest.Mails(2, batch)
	p.add(mails[1:]...)
	p.handleAll()
	if indexed, waiting := p.check(); indexed != 0 || waiting != batch-1 {
		t.Errorf("before a batch is complete: %d indexed, %d wait", indexed, waiting)
	}
	p.add("Subject: x\r\n\r\nthe needle\r\n", "Subject: y\r\n\r\nanother needle\r\n")
	p.handleAll()
	if indexed, waiting := p.check(); indexed != batch+1 || waiting != 0 {
		t.Errorf("after it: %d indexed, %d wait", indexed, waiting)
	}
	p.add("Subject: z\r\n\r\nnothing\r\n")
	if got := p.search(body("needle")); got.String() != "64:66" {
		t.Errorf("found %v, want two matches and the message that is not indexed", got)
	}
	p.expunge(1, 2, 64)
	p.handleAll()
	if indexed, _ := p.check(); indexed != batch-2 {
		t.Errorf("after an expunge: %d indexed", indexed)
	}
	p.expunge(3, 4)
	p.events = nil // missed
	other := mailbox.NewID()
	p.must(p.begin(p.ctx, other, new(state)))
	p.must(p.catchUp(p.ctx, ""))
	if indexed, waiting := p.check(); indexed != batch-3 || waiting != 0 {
		t.Errorf("after missed events: %d indexed, %d wait", indexed, waiting)
	}
	if s, err := p.state(p.ctx, other); err != nil || s.exists() {
		t.Errorf("a mailbox that the store does not have is still indexed: %+v, %v", s, err)
	}
	p.must(p.RemoveUser(p.ctx, named.Account(p.ctx, p, "ada"), nil))
	p.handleAll()
	p.must(p.refresh(p.ctx))
	if n, err := p.Maintainer(0, nil).count(p.ctx, p.box, ofMailbox(p.box)); err != nil || n != 0 {
		t.Errorf("a deleted mailbox has %d documents, %v", n, err)
	}
}

// TestManyWriters: several processes index a mailbox while mail comes and goes and the index is
// rebuilt. No search misses a message meanwhile, and in the end the index is complete.
func TestManyWriters(t *testing.T) {
	p := newTestMailbox(t)
	mails := messagetest.Mails(3, 40)
	p.add(mails...)
	p.add("Subject: x\r\n\r\nthe needle\r\n")
	p.must(p.prepare(p.ctx)) // until its shards are ready, a new index is unavailable
	var tasks sync.WaitGroup
	for i := range 3 {
		tasks.Go(func() {
			m := p.Maintainer(0, func(int) {})
			for range 4 {
				work := m.Complete
				if i == 0 {
					work = m.Rebuild
				}
				if err := work(p.ctx, p.box); err != nil && mailbox.KindOf(err) != mailbox.InUse {
					t.Error(err)
				}
			}
		})
	}
	tasks.Go(func() {
		r := rand.New(rand.NewPCG(1, 0))
		for range 100 {
			p.add(mails[r.IntN(len(mails))])
			if r.IntN(3) == 0 {
				p.expunge(imap.UID(1 + r.IntN(40)))
			}
		}
	})
	tasks.Go(func() {
		for range 50 {
			if !p.search(body("needle")).Contains(41) {
				t.Error("the needle is not found")
			}
		}
	})
	tasks.Wait()
	p.must(p.Maintainer(0, func(int) {}).Complete(p.ctx, p.box))
	if _, waiting := p.check(); waiting != 0 {
		t.Errorf("%d messages wait", waiting)
	}
}

// TestLostIndex: somebody deletes the engine's index, or replaces it by another index of the same
// name. Searches return all messages until the index is rebuilt.
func TestLostIndex(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(4, 100)...)
	m := p.Maintainer(0, func(int) {})
	p.must(m.Complete(p.ctx, p.box))
	if n := uidset.Count(p.search(body("absent"))); n != 0 {
		t.Errorf("%d messages match", n)
	}
	deleteIndex := func() { p.must(p.client.do(p.ctx, writeTimeout, http.MethodDelete, "/"+p.name, nil, nil)) }
	deleteIndex()
	if n := uidset.Count(p.search(body("absent"))); n != 100 {
		t.Errorf("without an index: %d of 100 messages", n)
	}
	p.must(p.client.do(p.ctx, writeTimeout, http.MethodDelete, "/_index_template/"+p.name, nil, nil))
	p.must(p.client.do(p.ctx, writeTimeout, http.MethodPut, "/"+p.name, nil, nil))
	if err := m.Complete(p.ctx, p.box); err == nil || !strings.Contains(err.Error(), "was not made by Starling") {
		t.Errorf("another index: %v", err)
	}
	if n := uidset.Count(p.search(body("absent"))); n != 100 {
		t.Errorf("with another index: %d of 100 messages", n)
	}
	deleteIndex()
	p.must(m.Complete(p.ctx, p.box))
	if n := uidset.Count(p.search(body("absent"))); n != 0 {
		t.Errorf("built anew: %d messages match", n)
	}
}

// TestRestored: an older copy of the store was restored, and new messages get UIDs that are already
// indexed. The index is rebuilt.
func TestRestored(t *testing.T) {
	p := newTestMailbox(t)
	p.add(messagetest.Mails(5, 70)...)
	s := state{}
	p.must(p.begin(p.ctx, p.box, &s))
	s.Done = 1000
	p.must(p.setState(p.ctx, p.box, &s))
	p.must(p.update(p.box).run(p.ctx))
	if now, err := p.state(p.ctx, p.box); err != nil || now.Build == s.Build || now.Done != 70 {
		t.Errorf("state %+v, %v", now, err)
	}
}

// TestLargeMessages: each search returns the messages that do not fit into a request.
func TestLargeMessages(t *testing.T) {
	p := newTestMailbox(t)
	p.o.Request = 10_000
	p.add(slices.Repeat([]string{"Subject: x\r\n\r\n" + strings.Repeat("text ", 1500)}, 40)...)
	p.add("Subject: x\r\n\r\n"+strings.Repeat("long ", 2500), "Subject: x\r\n\r\n"+strings.Repeat("\"\"\"\" ", 1500)) // the second is longer in JSON
	p.must(p.Maintainer(0, func(int) {}).Complete(p.ctx, p.box))
	if got := p.search(body("absent")); got.String() != "41:42" {
		t.Errorf("found %v", got)
	}
	if indexed, _ := p.check(); indexed != 42 {
		t.Errorf("%d indexed", indexed)
	}
}
