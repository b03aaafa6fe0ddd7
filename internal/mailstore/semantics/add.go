package semantics

import (
	"slices"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// An Addition is the result of Append or Copy: the data that a store must write to add messages
// to a mailbox.
type Addition struct {
	Change   *mailbox.Change
	Messages []Message // with their UIDs, and with keywords in the spelling of the mailbox
	Keywords []string  // of the mailbox after the Change; unused ones may be gone
}

// Append computes the effect of an APPEND. The messages in list have their requested UIDs, or 0.
// Append writes their final UIDs and keywords into list.
func (m Mailbox) Append(list []Message) (Addition, error) { return m.add(list, m.Limits.Check) }

// Copy computes the effect of a COPY or MOVE on the mailbox that receives the copies. The Addition
// has the copies in the order of list.
func (m Mailbox) Copy(list []Message, move bool) (Addition, error) {
	copies := slices.Clone(list)
	for i := range copies {
		copies[i].UID = 0
	}
	return m.add(copies, func(op string, f mailbox.Flags) error {
		if move { // even a message with too many keywords from an older version can be moved
			return nil
		}
		return m.Limits.Fit(op, mailbox.Flags{}, f)
	})
}

// add implements Append and Copy. They differ in the function check, which checks the flags of a
// message.
func (m Mailbox) add(list []Message, check func(op string, f mailbox.Flags) error) (Addition, error) {
	c := m.Next()
	limits, all := m.whileAdding(), m.Keywords
	var used []string // the different values of Flags.Keywords
	var flags Flagging
	spelt := map[string]string{"": ""} // Flags.Keywords in the spelling of the mailbox
	for i := range list {
		n := &list[i]
		var err error
		if n.UID, err = TakeUID(m.Op, &c.Counts, n.UID); err != nil {
			return Addition{}, err
		}
		keywords, done := spelt[n.Flags.Keywords]
		if !done {
			if err := check(m.Op, n.Flags); err != nil {
				return Addition{}, err
			}
			var f mailbox.Flags
			f, all, err = limits.Spell(m.Op, all, n.Flags, true)
			if err != nil {
				return Addition{}, err
			}
			keywords = f.Keywords
			spelt[n.Flags.Keywords] = keywords
			used = append(used, keywords)
		}
		n.Flags.Keywords = keywords
		Count(&c.Counts, 1, n.Size, n.Flags.System)
		uidset.Add(&c.Added, n.UID)
		c.Delivered = n.Delivery
		if n.Delivery && len(list) == 1 {
			c.EmailID = n.EmailID
		}
		flags.Add(n.UID, n.Flags)
	}
	all, err := m.makeRoom(all, used)
	if err != nil {
		return Addition{}, err
	}
	c.Flags = flags.Changes()
	return Addition{c, list, all}, nil
}
