package upstream

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
)

// A onePeer implements Peers for a cluster of two nodes.
type onePeer struct {
	name  string
	other *Store
	asked int
}

func (n *onePeer) Self() string             { return n.name }
func (n *onePeer) Others() []string         { return nil }
func (n *onePeer) Changed() <-chan struct{} { return nil }
func (n *onePeer) Ask(ctx context.Context, _ string, request []byte) ([]byte, error) {
	n.asked++
	return n.other.Answer(ctx, n.name, request)
}

// leading returns a Store on a node that leads a mailbox with the mirror m.
func leading(t testing.TB, m *mirror) (*Store, *box) {
	s := Open(StoreOptions{})
	b := &box{Box: Box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}}, name: "INBOX", uidValidity: 1, account: &openAccount{server: &server{}}}
	f := &mirrorSyncer{box: b, m: m}
	ctx, cancel := context.WithCancel(context.Background())
	w := &mailboxWatcher{syncer: f, box: b, ctx: ctx, stopping: ctx, end: cancel}
	w.wake = func() { // every resync finds nothing new
		go func() {
			waiters, _, _ := w.takeWaiters()
			answerWaiters(waiters, resyncResult{})
		}()
	}
	b.watcher = w
	m.box = b.Box
	s.boxes[b.ID] = b
	t.Cleanup(func() {
		cancel()
		s.Close()
	})
	return s, b
}

// TestMirrorAnswers compares the answers that another node gets with the leader's mirror. The
// mirror has a million messages whose UIDs are not adjacent.
func TestMirrorAnswers(t *testing.T) {
	m := filled(1_000_000, 7)
	s, b := leading(t, m)
	want := m.snapshot()
	reply, err := s.Answer(t.Context(), "other", appendID([]byte{ask.Snapshot}, b.ID))
	if err != nil || len(reply) > 4<<20 {
		t.Fatalf("%d octets, %v", len(reply), err)
	}
	p := newParser(reply)
	if got := p.snapshot(b); p.End() != nil || !reflect.DeepEqual(got, want) {
		t.Error("the decoded snapshot differs")
	}
	since := m.modseq
	for i := range 5 {
		m.expunged(imap.UID(7*i + 1)) // any messages will do
	}
	m.commit()
	reply, err = s.Answer(t.Context(), "other", appendModSeq(appendID([]byte{ask.Changes}, b.ID), since))
	p = newParser(reply)
	if ok := p.Uvarint(1) == 1; err != nil || !ok {
		t.Fatal(err)
	}
	wantChange, _ := m.changesSince(since)
	if got := p.change(b.Box); p.End() != nil || !reflect.DeepEqual(got, wantChange) {
		t.Errorf("got %+v\nwant %+v", got, wantChange)
	}
	if reply, err := s.Answer(t.Context(), "other", appendModSeq(appendID([]byte{ask.Changes}, b.ID), since+100)); err != nil || !bytes.Equal(reply, []byte{0}) {
		t.Errorf("%x, %v", reply, err)
	}
	if _, err := s.Answer(t.Context(), "other", appendID([]byte{ask.Snapshot}, mailbox.ID{9})); err == nil {
		t.Error("a request about an unknown mailbox was answered")
	}
}

// TestMirrorPages checks that the leader and another node read the same page of flags, for any
// limit and any number of requested ranges.
func TestMirrorPages(t *testing.T) {
	m := filled(30_000, 3)
	leader, b := leading(t, m)
	far := &onePeer{name: "far", other: leader}
	s := Open(StoreOptions{Peers: far})
	defer s.Close()
	there, here := &mirrorSource{store: s, box: b}, &mirrorSource{store: leader, box: b}
	rng := rand.New(rand.NewPCG(1, 2))
	for _, ranges := range []int{0, 1, 5, maxPageRanges, maxPageRanges + 1, 20_000} {
		for _, limit := range []int{1, 100, maxPageRows, maxPageRows + 1, 25_000, 1 << 30} {
			var uids imap.UIDSet
			for i := range ranges {
				span := 90_000 / ranges
				start := imap.UID(i*span + 1 + rng.IntN(max(span/2, 1)))
				uids = append(uids, imap.UIDRange{Start: start, Stop: start + imap.UID(rng.IntN(max(span/2-1, 1)))})
			}
			var want, got mailstore.Page
			m.page(uids, limit, &want)
			for what, o := range map[string]*mirrorSource{"here": here, "there": there} {
				err := o.pageWith(t.Context(), uids, limit, &got, func(ctx context.Context, request []byte, local func(*mirror), remote func(*parser)) error {
					if o == here {
						local(m)
						return nil
					}
					p, err := s.ask(ctx, "leader", request)
					if err != nil {
						return err
					}
					remote(p)
					return p.End()
				})
				if want.Rows == nil {
					want.Rows, want.ModSeq = []mailstore.Row{}, got.ModSeq
				}
				if err != nil || got.More != want.More || got.ModSeq != want.ModSeq || !slices.Equal(fmtRows(got.Rows), fmtRows(want.Rows)) {
					t.Fatalf("%s: %d ranges, limit %d: %v, %d rows of %d, more %v", what, ranges, limit, err, len(got.Rows), len(want.Rows), want.More)
				}
			}
		}
	}
	if far.asked < 40 {
		t.Errorf("the other node was asked %d times, want at least 40", far.asked)
	}
}

func fmtRows(rows []mailstore.Row) (list []string) {
	for _, r := range rows {
		list = append(list, fmt.Sprint(r.UID, r.ModSeq, r.Flags))
	}
	return list
}

// FuzzMirrorReplies checks that each decoded reply of another node is a valid page or snapshot.
func FuzzMirrorReplies(f *testing.F) {
	m := filled(5, 3)
	var page mailstore.Page
	m.page(imap.UIDSet{{Start: 1, Stop: 100}}, 4, &page)
	f.Add(appendPage(nil, 1, &page))
	f.Add(appendSnapshot(nil, m.snapshot()))
	b := &box{}
	f.Fuzz(func(t *testing.T, in []byte) {
		p := newParser(in)
		var got mailstore.Page
		epoch := p.page(4, &got)
		if p.End() == nil {
			last := imap.UID(0)
			for _, r := range got.Rows {
				if r.UID <= last || len(got.Rows) > 4 {
					t.Fatalf("%+v", got)
				}
				last = r.UID
			}
			var again mailstore.Page
			q := newParser(appendPage(nil, epoch, &got))
			if q.page(4, &again); q.End() != nil || !reflect.DeepEqual(again, got) {
				t.Fatalf("%+v became %+v", got, again)
			}
		}
		p = newParser(in)
		if s := p.snapshot(b); p.End() == nil {
			q := newParser(appendSnapshot(nil, s))
			if again := q.snapshot(b); q.End() != nil || !reflect.DeepEqual(again, s) {
				t.Fatalf("%+v became %+v", s, again)
			}
		}
	})
}
