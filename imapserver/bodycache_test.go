package imapserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func bodyRow(uid imap.UID, size int) *mailstore.Row {
	return &mailstore.Row{UID: uid, Body: make([]byte, size), Envelope: []byte{byte(uid)}, Structure: []byte{1, byte(uid)}}
}

// TestBodyCacheSize adds and finds messages in random order. The cache must return the right ones,
// count its memory correctly and keep its limit.
func TestBodyCacheSize(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b bodyCache
		const limit = 64 << 10
		uids := rapid.Uint32Range(1, 60)
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				b.put(bodyKey{uidValidity: 1}, bodyRow(imap.UID(uids.Draw(t, "uid")), rapid.IntRange(1, 5000).Draw(t, "size")), limit)
			},
			"find": func(t *rapid.T) {
				uid := imap.UID(uids.Draw(t, "uid"))
				rows, ok := b.find(bodyKey{uidValidity: 1}, imap.UIDSetNum(uid), nil)
				if ok && (len(rows) != 1 || rows[0].UID != uid || rows[0].Envelope[0] != byte(uid) || rows[0].Structure[1] != byte(uid)) {
					t.Fatalf("find returned a wrong row for message %d: %v", uid, rows)
				}
				if _, ok := b.find(bodyKey{uidValidity: 2}, imap.UIDSetNum(uid), nil); ok {
					t.Fatal("found in a mailbox with another UIDVALIDITY")
				}
			},
			"": func(t *rapid.T) {
				sum := int64(0)
				for _, c := range b.bodies.All() {
					sum += memoryOf(c.Row)
				}
				if sum != b.size() || sum > limit {
					t.Fatalf("the entries need %d bytes, but size returns %d; the limit is %d", sum, b.size(), limit)
				}
			},
		})
		if b.timer != nil {
			b.timer.Stop()
		}
	})
}

// TestBodyCacheAge: a message stays while it is read, and otherwise disappears soon, with the
// timer.
func TestBodyCacheAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var b bodyCache
		const limit = 1 << 20
		has := func(uid imap.UID) bool {
			_, ok := b.find(bodyKey{}, imap.UIDSetNum(uid), nil)
			return ok
		}
		b.put(bodyKey{}, bodyRow(1, 1000), limit)
		b.put(bodyKey{}, bodyRow(2, 1000), limit)
		for range 5 {
			time.Sleep(bodyLife - time.Second)
			if !has(1) {
				t.Fatal("a message that is read again and again has disappeared")
			}
		}
		if has(2) {
			t.Error("a message that nobody reads is still there")
		}
		time.Sleep(3 * bodyLife)
		if b.size() != 0 || b.timer != nil {
			t.Errorf("the cache still has %d bytes or a timer: %v", b.size(), b.timer)
		}
	})
}

// TestFollow: clients that read in order share a quarter of the cache. A client that has not read
// for some minutes no longer counts.
func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		var b bodyCache
		read := func(login uint64, from, to uint32) (next imap.SeqSet, share int64) {
			for n := from; n <= to; n++ {
				next, share = b.follow(readerKey{login: login}, n, 1200)
			}
			return next, share
		}
		if next, share := read(1, 1, 3); next != nil || share != 300 {
			t.Errorf("after three messages: %v and %d octets", next, share)
		}
		for i, want := range []int64{300, 150, 100} {
			if next, share := read(uint64(i+1), 1, 9); next.String() != "10:41" || share != want {
				t.Errorf("client %d: next messages %v and %d octets, want 10:41 and %d", i+1, next, share, want)
			}
		}
		time.Sleep(bodyLife + time.Second)
		if next, share := read(1, 10, 10); next.String() != "11:42" || share != 100 {
			t.Errorf("a minute later: %v and %d octets", next, share)
		}
		time.Sleep(bodyLife)
		if next, share := read(1, 11, 11); next.String() != "12:43" || share != 300 {
			t.Errorf("two minutes later: %v and %d octets", next, share)
		}
		time.Sleep(3 * bodyLife)
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.timer != nil || b.readers.Size() > 0 {
			t.Errorf("the cache still knows %d clients or has a timer: %v", b.readers.Size(), b.timer)
		}
	})
}
