package imapserver

import (
	"context"
	"crypto/sha256"
	"io"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/internal/sorting"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A backend that was restored from a copy gives the UIDs of lost messages to new ones, so each SELECT
// begins a new table of sort values. But a restore loses the highest UIDs: if one message is still the
// same, so are all before it. A few samples thus show how much of the previous table is still valid.

const (
	// minInherited is the number of messages from which the samples cost much less than all values.
	minInherited = 100
	// maxSampled limits the mailboxes whose samples are kept.
	maxSampled = 4096
)

// samples has the digests of some messages whose values a table may have.
type samples struct {
	table   sorting.Mailbox
	digests map[imap.UID][sha256.Size]byte // never changes
}

// validUpTo returns the UID up to which the messages are the same as at the time of earlier, or 0.
func (s *samples) validUpTo(earlier *samples) (highest imap.UID) {
	for uid, before := range earlier.digests {
		now, exists := s.digests[uid]
		if !exists {
			continue
		}
		if now != before {
			return 0
		}
		highest = max(highest, uid)
	}
	return highest
}

// A sampleCache has the latest samples of mailboxes, by their IDs in the trackers.
type sampleCache struct {
	mu    sync.Mutex
	boxes lru.Map[sorting.Mailbox, samples]
}

func (c *sampleCache) get(box sorting.Mailbox) samples {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.boxes.Get(box); s != nil {
		return *s
	}
	return samples{}
}

func (c *sampleCache) put(box sorting.Mailbox, s samples) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.boxes.At(box, 1) = s
	if c.boxes.Size() > maxSampled {
		c.boxes.RemoveOldest()
	}
}

func (storedMessages) inheritSortValues(*sorter, sorting.Mailbox) error { return nil }

func (m remoteMessages) inheritSortValues(so *sorter, table sorting.Mailbox) error {
	view := so.session.view
	box := sorting.Mailbox{ID: so.account.mailboxes.trackedID(so.session.box), UIDValidity: view.UIDValidity()}
	earlier := so.sampled.get(box)
	count, _ := view.Told()
	if earlier.table == table || count < minInherited {
		return nil
	}
	now := samples{table: table}
	items := imapwire.FetchItems{InternalDate: true, Size: true, Sections: []imapwire.FetchSection{sortedHeader}}
	err := whileConnected(so.client, func(ctx context.Context) error {
		now.digests = digestsOf(m.source.Fetch(ctx, so.session.box, so.session.sampledUIDs(&earlier), nil, &items))
		return nil
	})
	if err != nil || now.digests == nil || so.sortedMailbox() != table { // the backend may have changed meanwhile
		return err
	}
	so.sampled.put(box, now)
	limit := int(so.settings.Load().SortMemory)
	so.sorted.Move(earlier.table, table, now.validUpTo(&earlier), limit)
	return nil
}

// sampledUIDs returns the last of the earlier samples that still exists, and messages at growing distances
// from the end, because users delete mostly new mail.
func (s *session) sampledUIDs(earlier *samples) imap.UIDSet {
	const step = 4
	view := s.view
	count, _ := view.Told()
	var numbers imap.SeqSet
	for distance := uint64(1); distance <= uint64(count); distance *= step {
		numbers.AddNum(count + 1 - uint32(distance))
	}
	latest, _ := view.Resolve(numbers) // the client counts all these numbers
	var highest imap.UID
	for uid := range earlier.digests {
		if live := view.ResolveUIDs(imap.UIDSetNum(uid)); live.Count > 0 {
			highest = max(highest, uid)
		}
	}
	if highest == 0 {
		return latest.UIDs
	}
	return uidset.Merge(append(latest.UIDs, imap.UIDRange{Start: highest, Stop: highest}))
}

// digestsOf reads and closes an answer. It returns a digest of each message's items, or nil after an
// error.
func digestsOf(answer mailstore.Relayed) map[imap.UID][sha256.Size]byte {
	digests := map[imap.UID][sha256.Size]byte{}
	for uid := answer.Next(); uid != 0; uid = answer.Next() {
		hash := sha256.New()
		for item := answer.Item(); item != nil; item = answer.Item() {
			hash.Write(item.Value)
			if item.Data != nil {
				_, _ = io.Copy(hash, item.Data) // Close returns the error
			}
		}
		digests[uid] = [sha256.Size]byte(hash.Sum(nil))
	}
	if err := answer.Close(); err != nil && mailbox.KindOf(err) != mailbox.Expunged {
		return nil
	}
	return digests
}
