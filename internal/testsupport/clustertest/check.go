package clustertest

import (
	"fmt"
	"slices"

	"github.com/emersion/go-imap/v2"
)

// gone is called when the server reports that a message was expunged.
func (c *client) gone(line string, uid imap.UID) {
	p := c.selected
	if uid == 0 {
		return
	}
	delete(p.told, uid)
	if m := p.box.truth.message(uid); m == nil || m.expunged == 0 {
		c.complain(line, fmt.Sprintf("UID %d was reported as expunged, but still exists", uid))
	}
}

// fetched is called when the server reports flags or the mod-sequence of a message.
func (c *client) fetched(line string, uid imap.UID, flags *string, modseq uint64) {
	p := c.selected
	if c.command != nil {
		if c.command.fetched == nil {
			c.command.fetched = make(map[imap.UID]bool)
		}
		c.command.fetched[uid] = true
	}
	m := p.box.truth.message(uid)
	if m == nil {
		c.complain(line, "no such message ever existed")
		return
	}
	switch {
	case flags == nil && modseq == 0:
		return
	case flags == nil:
		// The server reports a new ModSeq without flags, because the client has changed the flags
		// by STORE with .SILENT. The old flags are outdated, so forget them. This was done when
		// STORE was sent, but only for messages whose UIDs the client knew then.
		delete(p.Flags, uid)
	}
	last := p.told[uid]
	for i, v := range m.versions {
		if i >= last && (flags == nil || v.flags == *flags) && (modseq == 0 || uint64(v.modseq) == modseq) {
			p.told[uid] = i
			return
		}
	}
	c.complain(line, fmt.Sprintf("the message has had %v; the last reported version was number %d", m.versions, last))
}

// compare checks the client's picture of its mailbox against the store. The caller holds mu.
func (c *client) compare(when string) {
	p := c.selected
	uids, flags, _ := p.box.truth.now()
	if len(uids) != len(p.UIDs) {
		c.complain(when, fmt.Sprintf("%s has %d messages: %v", p.box.name, len(uids), uids))
		return
	}
	for i, uid := range uids {
		told, ok := p.Flags[uid]
		switch {
		case p.UIDs[i] != 0 && p.UIDs[i] != uid:
			c.complain(when, fmt.Sprintf("message %d of %s has UID %d", i+1, p.box.name, uid))
			return
		case p.UIDs[i] != 0 && ok && told != flags[uid]:
			const format = "message %d of %s, UID %d, has the flags (%s), not (%s)"
			c.complain(when, fmt.Sprintf(format, i+1, p.box.name, uid, flags[uid], told))
			return
		}
	}
}

// list formats UIDs as a set.
func list(uids []imap.UID) string {
	var set imap.UIDSet
	set.AddNum(uids...)
	return set.String()
}

func sorted(m map[imap.UID]string) []imap.UID {
	list := make([]imap.UID, 0, len(m))
	for uid := range m {
		list = append(list, uid)
	}
	slices.Sort(list)
	return list
}
