package mirror

import (
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// LargeMailbox is the number of messages from which a listing is cached between sessions, and
	// several searches are cheaper than a FETCH of all flags.
	LargeMailbox = 1000
	// maxSearchedFlags limits the searches of one comparison.
	maxSearchedFlags = 32
	// MaxBaselineAge is the time after which all flags are fetched again. Searches cannot find a
	// keyword that the server does not announce.
	MaxBaselineAge = 6 * time.Hour
)

// A Baseline is an earlier listing of a mailbox. It never changes.
type Baseline struct {
	Origin
	UIDValidity uint32
	UIDNext     imap.UID

	messages []listedMessage // without the bit changed
	flags    []mailbox.Flags // by listedMessage.flagSet
}

// An Origin says how a listing was made.
type Origin struct {
	// Credential is the key of the one that has made the listing. Another may have other mail under the
	// same name.
	Credential uint64
	ModSeq     mailbox.ModSeq // the server's HIGHESTMODSEQ when the listing began; 0: it has none
	Fetched    time.Time      // when the flags of all messages were last fetched
	Defined    mailbox.Flags  // in the mailbox, according to SELECT
}

// Size returns the approximate memory of b in octets. b may be nil.
func (b *Baseline) Size() int {
	if b == nil {
		return 0
	}
	const flagsSize = 24
	size := EntrySize*cap(b.messages) + len(b.Defined.Keywords)
	for _, f := range b.flags {
		size += flagsSize + len(f.Keywords)
	}
	return size
}

// UIDs returns all messages.
func (b *Baseline) UIDs() (set imap.UIDSet) {
	for _, e := range b.messages {
		uidset.Add(&set, e.uid)
	}
	return set
}

// UIDsWith returns the messages that have a flag.
func (b *Baseline) UIDsWith(flag imap.Flag) (set imap.UIDSet) {
	has := make([]bool, len(b.flags))
	for i, f := range b.flags {
		has[i] = f.Has(flag)
	}
	for _, e := range b.messages {
		if has[e.flagSet] {
			uidset.Add(&set, e.uid)
		}
	}
	return set
}

// CopyTo appends the messages in uids to list.
func (b *Baseline) CopyTo(list *List, uids imap.UIDSet) {
	for _, e := range b.messages {
		for len(uids) > 0 && uids[0].Stop < e.uid {
			uids = uids[1:]
		}
		if len(uids) > 0 && uids[0].Start <= e.uid {
			list.add(e.uid, b.flags[e.flagSet], false)
		}
	}
}

// SearchedFlags returns all flags that a message of the selected mailbox may have, or have had.
func (b *Baseline) SearchedFlags(s *imapclient.Select) []imap.Flag {
	all := mailbox.Flags{System: mailbox.Seen | mailbox.Answered | mailbox.Flagged | mailbox.Deleted | mailbox.Draft}
	all = all.Union(mailbox.NewFlags(s.Flags...))
	for _, f := range b.flags {
		all = all.Union(f)
		if len(all.KeywordList()) > maxSearchedFlags {
			break
		}
	}
	return all.List()
}

// Expected returns the answer to SELECT, as far as Suits and SearchedFlags need it, if nothing has changed.
func (b *Baseline) Expected() *imapclient.Select {
	return &imapclient.Select{UIDValidity: b.UIDValidity, HighestModSeq: b.ModSeq, Flags: b.Defined.List()}
}

// Suits reports whether the server can tell the differences between b and the selected mailbox.
func (b *Baseline) Suits(s *imapclient.Select) bool {
	switch {
	case time.Since(b.Fetched) > MaxBaselineAge, s.HighestModSeq < b.ModSeq, s.UIDValidity != b.UIDValidity:
		return false
	case b.ModSeq > 0:
		return true
	}
	return len(b.messages) >= LargeMailbox && len(b.SearchedFlags(s)) <= maxSearchedFlags
}

// Baseline returns a copy of the messages, or nil if they lack keywords because of the limits.
func (m *Mirror) Baseline(origin Origin) *Baseline {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.messages.flags.lossy {
		return nil
	}
	b := &Baseline{
		Origin:      origin,
		UIDValidity: m.o.UIDValidity,
		UIDNext:     m.messages.next,
		messages:    make([]listedMessage, 0, m.messages.n),
		flags:       slices.Clone(m.messages.flags.list),
	}
	for e := range m.messages.all(0) {
		b.messages = append(b.messages, listedMessage{e.uid, e.flagSet &^ changed})
	}
	return b
}
