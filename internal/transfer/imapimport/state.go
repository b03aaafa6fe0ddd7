package imapimport

import (
	"cmp"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// A record lists the imported messages of one remote folder.
type record struct {
	name     string // remote name
	validity uint32 // remote UIDVALIDITY
	server   string // host:port of the server in the last run
	box      mailbox.ID
	// next is higher than the local UIDs of all recorded messages. If a run was killed before it
	// could record appended messages, these messages have at least the UID next.
	next     imap.UID
	messages []pair // in ascending order of remote UIDs
	mark     *mark  // nil: the last import was not complete
	// settled means that a run has imported all messages. Before that, any local message may be a
	// copy of a remote one.
	settled bool
	// subscribed means that the import has already subscribed to the local mailbox, because the
	// user was subscribed to the remote folder.
	subscribed bool
	// compared is a local mod-sequence. Messages that have not changed since then have the recorded
	// flags and their remote UIDs. It is 0 if that is not known.
	compared mailbox.ModSeq
	// rights has the remote rights of other users, by identifier, that the last run has applied.
	rights map[string]string
}

// A pair is a message that exists on both sides.
type pair struct {
	there, here imap.UID      // UIDs; here is 0 if the local mailbox was deleted
	flags       mailbox.Flags // last known remote flags
	print       fingerprint
}

// withFlags returns the pair with other remote flags.
func (p pair) withFlags(flags mailbox.Flags) pair {
	p.flags = flags
	return p
}

// renumbered reports whether the message has another UID here.
func (p pair) renumbered() bool { return p.here != p.there }

// A mark is the STATUS of a folder at its last complete import. If STATUS is still the same, the
// next run skips the folder.
type mark struct {
	Messages uint32         `json:"messages"`
	UIDNext  imap.UID       `json:"uidnext"`
	Unseen   uint32         `json:"unseen"`
	ModSeq   mailbox.ModSeq `json:"modseq,omitempty"`
}

func (r *record) find(there imap.UID) (*pair, bool) {
	i, ok := slices.BinarySearchFunc(r.messages, there, func(p pair, uid imap.UID) int { return cmp.Compare(p.there, uid) })
	if !ok {
		return nil, false
	}
	return &r.messages[i], true
}

// add adds messages, and replaces those with the same remote UIDs. It keeps the order of these UIDs.
func (r *record) add(pairs []pair) {
	var added []pair
	for _, p := range pairs {
		if old, found := r.find(p.there); found {
			*old = p
		} else {
			added = append(added, p)
		}
		r.next = max(r.next, p.here+1)
	}
	byRemoteUID := func(a, b pair) int { return cmp.Compare(a.there, b.there) }
	last := max(len(r.messages)-1, 0)
	r.messages = append(r.messages, added...)
	if !slices.IsSortedFunc(r.messages[last:], byRemoteUID) {
		slices.SortStableFunc(r.messages, byRemoteUID)
	}
}

// here returns the local UIDs of the messages with these remote UIDs.
func (r *record) here(there imap.UIDSet) (uids imap.UIDSet) {
	for _, p := range r.messages {
		if p.here != 0 && there.Contains(p.there) {
			uids.AddNum(p.here)
		}
	}
	return uids
}

// drop removes messages by their remote UIDs.
func (r *record) drop(there imap.UIDSet) {
	if len(there) == 0 {
		return
	}
	r.messages = slices.DeleteFunc(r.messages, func(p pair) bool { return there.Contains(p.there) })
}
