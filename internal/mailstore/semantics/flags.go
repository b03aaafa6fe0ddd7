package semantics

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// UpdateFlags computes the effect of a STORE on the messages in list. The Change in its result
// lists the new flags of all messages whose flags change. The result keywords lists the keywords of
// the mailbox after the STORE.
func (m Mailbox) UpdateFlags(list []Message, u mailstore.FlagUpdate) (out mailstore.Flagged, keywords []string, err error) {
	if u.By != 0 && !u.By.Has(mailbox.RightWrite) {
		u.Flags.Keywords = "" // otherwise the mailbox would get new keywords that no message has
	}
	add := u.Op != imap.StoreFlagsDel // removing an unknown keyword has no effect
	if add {
		if err := m.Limits.Check(m.Op, u.Flags); err != nil {
			return out, nil, err
		}
	}
	flags, keywords, err := m.whileAdding().Spell(m.Op, m.Keywords, u.Flags, add)
	if err != nil {
		return out, nil, err
	}
	c := m.Next()
	var told Flagging
	private := m.PrivateSeen && !u.Guest.IsZero()
	guestSeen := m.GuestSeen
	var own []mailbox.FlagChange // private \Seen flags of the user
	for _, old := range list {
		shown := old // the message as the user sees it
		if private {
			guestSeen = guestView(guestSeen, old.UID, &shown.Flags, &shown.ModSeq)
		}
		if u.UnchangedSince != nil && shown.ModSeq > *u.UnchangedSince {
			uidset.Add(&out.Modified, old.UID)
			continue
		}
		now := Apply(shown.Flags, u.Op, flags)
		if u.By != 0 {
			now = u.By.Limit(shown.Flags, now)
		}
		if private {
			if (now.System^shown.Flags.System)&mailbox.Seen != 0 {
				own = AddPrivateSeen(own, u.Guest, old.UID, now.System&mailbox.Seen != 0)
			}
			now.System = now.System&^mailbox.Seen | old.Flags.System&mailbox.Seen // the \Seen of all other users stays
		}
		if now == old.Flags {
			continue
		}
		if err := m.Limits.Fit(m.Op, old.Flags, now); err != nil {
			return mailstore.Flagged{}, nil, err
		}
		Count(&c.Counts, -1, old.Size, old.Flags.System)
		Count(&c.Counts, 1, old.Size, now.System)
		told.Add(old.UID, now)
		// If the owner changes only a private \Seen, guests need not hear of the message.
		if m.PrivateSeen && u.Guest.IsZero() && sameExceptSeen(now, old.Flags) {
			own = AddPrivateSeen(own, m.Account, old.UID, now.System&mailbox.Seen != 0)
		}
	}
	c.Flags = append(told.Changes(), own...)
	if c.Flags == nil {
		return out, m.Keywords, nil // no message has got the new keywords
	}
	keywords, err = m.makeRoom(keywords, []string{flags.Keywords})
	if err != nil {
		return mailstore.Flagged{}, nil, err
	}
	out.Change = c
	return out, keywords, nil
}

// Apply returns the flags of a message after a STORE (RFC 9051 §6.4.6) with the given flags.
func Apply(before mailbox.Flags, op imap.StoreFlagsOp, given mailbox.Flags) mailbox.Flags {
	switch op {
	case imap.StoreFlagsAdd:
		return before.Union(given)
	case imap.StoreFlagsDel:
		return before.Without(given)
	default:
		return given
	}
}

// sameExceptSeen reports whether two sets of flags differ at most in \Seen.
func sameExceptSeen(a, b mailbox.Flags) bool {
	return (a.System^b.System)&^mailbox.Seen == 0 && a.Keywords == b.Keywords
}

// Count adds (n = 1) or removes (n = -1) a message with this size and these flags.
func Count(c *mailbox.Counts, n int, size int64, f mailbox.SystemFlags) {
	c.Messages += uint32(n)
	c.Size += int64(n) * size
	if f&mailbox.Seen == 0 {
		c.Unseen += uint32(n)
	}
	if f&mailbox.Deleted != 0 {
		c.Deleted += uint32(n)
		c.DeletedSize += int64(n) * size
	}
}

// A Flagging groups messages by their new flags, for a Change. The zero value is empty.
type Flagging struct {
	list []mailbox.FlagChange
	at   map[mailbox.Flags]int // index in list of each group except the first; nil for a single group, the usual case
}

// Add records the flags of a message. Call it in ascending order of UID.
func (g *Flagging) Add(uid imap.UID, f mailbox.Flags) {
	i, known := g.at[f]
	if !known && (len(g.list) == 0 || g.list[0].Flags != f) {
		i = len(g.list)
		g.list = append(g.list, mailbox.FlagChange{Flags: f})
		if i == 1 {
			g.at = make(map[mailbox.Flags]int)
		}
		if i > 0 {
			g.at[f] = i
		}
	}
	uidset.Add(&g.list[i].UIDs, uid)
}

// Changes returns the groups in the order in which their flags first occurred.
func (g *Flagging) Changes() []mailbox.FlagChange { return g.list }

// Words keeps one copy of each text, for texts that many rows repeat.
type Words map[string]string

// Text returns b as a string. If w already has this text, Text allocates no memory.
func (w Words) Text(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	s, ok := w[string(b)]
	if !ok {
		s = string(b)
		w[s] = s
	}
	return s
}
