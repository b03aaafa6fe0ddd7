package interest

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestAnnouncements shows that another node knows the exact interest after it has received all
// announcements, no matter how many toggles it lacked before, and even if streams break at any
// point. Each announcement is the same after encoding and parsing, and its frame stays within the
// size limit.
func TestAnnouncements(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		i := NewRegistry(0, time.Hour)
		a := &Peer{wake: func() {}}
		i.Join(a)
		var other Reader // state at the other end
		listening := make(map[eventbus.Key]bool)
		var keys []eventbus.Key
		for n := range byte(12) {
			keys = append(keys, eventbus.MailboxKey(mailbox.ID{n}), eventbus.AccountKey(mailbox.AccountID{n}))
		}
		tell := func(whole bool) {
			for _, one := range i.Next(a) {
				frame := one.Append(nil)
				if len(frame) > 64<<10 {
					t.Fatalf("a frame of %d bytes", len(frame))
				}
				got, err := ParseAnnouncement(frame)
				if err != nil || got.Number != one.Number || got.Whole != one.Whole || got.More != one.More || !slices.Equal(got.Toggles, one.Toggles) {
					t.Fatalf("%v: %+v was read as %+v", err, one, got)
				}
				complete, err := other.Handle(&got)
				if err != nil {
					t.Fatal(err)
				}
				if complete {
					i.Answered(a, got.Number)
				}
				if !whole && rapid.IntRange(0, 3).Draw(t, "break") == 0 {
					break
				}
			}
		}
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0: // the stream breaks, and a new one is opened
				other = Reader{}
				i.StreamOpened(a)
			case 1:
				tell(true)
			case 2:
				i.clear(time.Now().Add(time.Hour))
			case 3: // more toggles than the log holds
				for n := range uint32(rapid.SampledFrom([]int{maxToggles - 1, maxLog, maxLog + 1}).Draw(t, "flood")) {
					i.mu.Lock()
					i.toggle(n*7, n%2 == 0)
					i.toggle(n*7, false)
					i.mu.Unlock()
				}
				for k := range listening { // the flood may have removed these buckets
					i.mu.Lock()
					i.toggle(BucketOf(k), true)
					i.mu.Unlock()
				}
			default:
				k := rapid.SampledFrom(keys).Draw(t, "key")
				i.Watch(k, !listening[k])
				if listening[k] = !listening[k]; !listening[k] {
					delete(listening, k)
				}
			}
		}
		for range 10 { // as often as a stream may find something to send
			tell(true)
		}
		if a.acknowledged != i.number || i.Announced() != nil {
			t.Fatalf("answered %d of %d", a.acknowledged, i.number)
		}
		if *other.interest != i.set {
			t.Fatal("the other node knows a different interest")
		}
		i.clear(time.Now().Add(time.Hour))
		tell(true)
		want := make(map[uint32]bool)
		for k := range listening {
			want[BucketOf(k)] = true
		}
		if got := slices.Collect(other.interest.all()); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
			t.Fatalf("the other node's interest is %v, want %v", got, want)
		}
	})
}

// TestBucketsAgainstMap checks that a Set has the same buckets as a map after the same
// changes. It also checks which events a Set wants: a Change if it has the bucket of the
// mailbox or the account, and all other events.
func TestBucketsAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, naive := new(Set), make(map[uint32]bool)
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			b, in := rapid.Uint32Range(0, buckets-1).Draw(t, "bucket"), rapid.Bool().Draw(t, "in")
			if set.put(b, in) != (naive[b] != in) {
				t.Fatal("put returned the wrong result")
			}
			if naive[b] = in; !in {
				delete(naive, b)
			}
		}
		if got := slices.Collect(set.all()); !slices.Equal(got, slices.Sorted(maps.Keys(naive))) {
			t.Fatalf("%v, want %v", got, naive)
		}
	})
	e := mailbox.ChangeEvent(&mailbox.Change{Mailbox: mailbox.NewID(), ModSeq: 1})
	e.Account = mailbox.NewAccountID()
	created := mailbox.Event{Kind: mailbox.EventCreated, Account: e.Account}
	for _, b := range []uint32{BucketOf(eventbus.MailboxKey(e.Mailbox)), BucketOf(eventbus.AccountKey(e.Account)), Everything} {
		set := new(Set)
		if set.Wants(&e) || !set.Wants(&created) {
			t.Error("an empty interest must exclude Changes and include other events")
		}
		set.put(b, true)
		if !set.Wants(&e) {
			t.Errorf("bucket %d is not wanted", b)
		}
	}
	if !(*Set)(nil).Wants(&e) {
		t.Error("a nil interest must include all events")
	}
}

// TestLinger shows that a bucket is removed only some time after its last key, and not at all if a
// listener returns in time.
func TestLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const linger = 30 * time.Second
		i := NewRegistry(linger, time.Second)
		go i.Run(t.Context())
		k := eventbus.MailboxKey(mailbox.NewID())
		b := BucketOf(k)
		toggles := func() uint64 {
			i.mu.Lock()
			defer i.mu.Unlock()
			return i.number
		}
		i.Watch(k, true)
		i.Watch(k, true) // stands for another key in the same bucket
		i.Watch(k, false)
		time.Sleep(3 * linger)
		if !i.set.Has(b) {
			t.Fatal("the bucket was removed although it still has a listener")
		}
		i.Watch(k, false)
		time.Sleep(linger - time.Second)
		if !i.set.Has(b) {
			t.Fatal("the bucket was removed too soon")
		}
		i.Watch(k, true)
		time.Sleep(3 * linger)
		if !i.set.Has(b) || toggles() != 1 {
			t.Fatal("a returning listener caused an announcement")
		}
		i.Watch(k, false)
		time.Sleep(linger * 5 / 4)
		if i.set.Has(b) || toggles() != 2 || len(i.unusedSince)+len(i.keys) != 0 {
			t.Fatal("the bucket was not removed")
		}
	})
}

// TestAnnounced shows when a waiter continues: when all other nodes have answered or left, or after
// the timeout.
func TestAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const wait = 200 * time.Millisecond
		i := NewRegistry(time.Minute, wait)
		closed := func(c <-chan struct{}) bool {
			synctest.Wait()
			select {
			case <-c:
				return true
			default:
				return false
			}
		}
		i.Watch(eventbus.MailboxKey(mailbox.NewID()), true)
		if i.Announced() != nil {
			t.Error("announced waits without other nodes")
		}
		a, b := &Peer{wake: func() {}}, &Peer{wake: func() {}}
		i.Join(a)
		i.Join(b)
		first := i.Announced()
		i.Watch(eventbus.MailboxKey(mailbox.NewID()), true)
		second := i.Announced()
		i.Answered(a, 2)
		i.Answered(b, 99) // a number that was never sent
		if closed(first) || closed(second) {
			t.Error("closed before both nodes answered")
		}
		i.Answered(b, 1)
		i.Answered(b, 0) // an old number
		if !closed(first) || closed(second) {
			t.Error("only the first should be closed")
		}
		i.Leave(b)
		if !closed(second) || i.Announced() != nil {
			t.Error("announced waits for a node that has left")
		}
		i.Watch(eventbus.MailboxKey(mailbox.NewID()), true)
		third := i.Announced()
		time.Sleep(wait - 1)
		if closed(third) {
			t.Error("not waited for")
		}
		time.Sleep(time.Nanosecond)
		if !closed(third) || len(i.waiting) != 0 {
			t.Error("waited for too long")
		}
	})
}

// FuzzAnnouncement shows promise P7 (docs/internals/architecture.md) for announcements. A valid announcement
// keeps the limits, and is the same after encoding and parsing it again. A Reader that has
// read the announcement has a complete interest or none.
func FuzzAnnouncement(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{0, 1, 100, maxToggles} {
		a := Announcement{Number: r.Uint64() >> 1, Whole: true}
		for b := range n {
			a.Toggles = append(a.Toggles, NewToggle(uint32(b*200), true))
		}
		f.Add(a.Append(nil))
	}
	changed := Announcement{Number: 7, Toggles: []Toggle{NewToggle(3, false), NewToggle(4, true), NewToggle(Everything, true)}}
	part := Announcement{Number: 7, Whole: true, More: true, Toggles: []Toggle{NewToggle(0, true)}}
	f.Add(append(changed.Append(nil), "trailing"...))
	f.Add(part.Append(nil))
	f.Add(changed.Append(nil)[:7])
	f.Add([]byte{FrameVersion, FrameKind, WholeFlag, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f})        // a count that is too large
	f.Add([]byte{FrameVersion, FrameKind, 0, 1, 2, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, 0}) // a bucket that overflows
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := ParseAnnouncement(b)
		if err != nil {
			return
		}
		if len(a.Toggles) > maxToggles || cap(a.Toggles) > len(b) || a.Number >= AnswerBit {
			t.Fatalf("%d toggles, number %d", len(a.Toggles), a.Number)
		}
		last := -1
		for _, o := range a.Toggles {
			if o.bucket() >= buckets || int(o.bucket()) <= last || a.Whole && !o.on() {
				t.Fatalf("bucket %d after %d, %v", o.bucket(), last, o.on())
			}
			last = int(o.bucket())
		}
		again, err := ParseAnnouncement(a.Append(nil))
		if err != nil || again.Number != a.Number || again.Whole != a.Whole || again.More != a.More || !slices.Equal(again.Toggles, a.Toggles) {
			t.Fatalf("%v: %+v was read as %+v", err, a, again)
		}
		var h Reader
		complete, err := h.Handle(&a)
		if (err == nil) != a.Whole || complete != (a.Whole && !a.More) || complete != (h.interest != nil) {
			t.Fatalf("%+v: %v, %v", a, complete, err)
		}
	})
}

// TestInterestReader shows that an announcement in the wrong order is refused, and that the
// interest known so far is then forgotten.
func TestInterestReader(t *testing.T) {
	whole, part, change := Announcement{Whole: true}, Announcement{Whole: true, More: true}, Announcement{}
	for what, list := range map[string][]*Announcement{
		"a change without a whole interest": {&change},
		"a change between parts":            {&part, &change},
		"a change between new parts":        {&whole, &change, &part, &change},
	} {
		var h Reader
		for n, a := range list {
			_, err := h.Handle(a)
			if last := n == len(list)-1; last != (err != nil) || last && (h.interest != nil || h.partial != nil) {
				t.Errorf("%s, step %d: %v", what, n, err)
			}
		}
	}
}

func TestDeliveriesNeedInterest(t *testing.T) {
	e := &mailbox.Event{Kind: mailbox.EventDelivered, Account: mailbox.NewAccountID()}
	set := new(Set)
	for _, listens := range []bool{false, true} {
		set.put(BucketOf(eventbus.AccountKey(e.Account)), listens)
		if got := set.Wants(e); got != listens {
			t.Errorf("listens: %v, gets the delivery: %v", listens, got)
		}
	}
}
