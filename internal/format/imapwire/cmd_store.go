package imapwire

import (
	"strings"

	"github.com/emersion/go-imap/v2"
)

// A Store has the arguments of STORE or UID STORE (RFC 9051 §6.4.6).
type Store struct {
	Set   imap.NumSet
	Flags imap.StoreFlags
	// UnchangedSince is valid only if Conditional is set. 0 is a valid value too: then STORE
	// changes no message (RFC 7162 §3.1.3).
	UnchangedSince uint64
	Conditional    bool
	// Other has the item and its value if the command stores something else than flags. It is set only
	// if Decoder.PassOn is.
	Other []Value
}

// Store reads the arguments of STORE, or of UID STORE if uid is set.
func (d *Decoder) Store(uid bool) (Store, error) {
	s := Store{Set: d.spSet(uid)}
	d.sp()
	if d.peek() == '(' {
		d.list(true, func() { d.storeModifier(&s) })
		d.sp()
	}
	item := d.keyword()
	whole := item
	switch {
	case strings.HasPrefix(item, "+"):
		s.Flags.Op, item = imap.StoreFlagsAdd, item[1:]
	case strings.HasPrefix(item, "-"):
		s.Flags.Op, item = imap.StoreFlagsDel, item[1:]
	}
	item, s.Flags.Silent = strings.CutSuffix(item, ".SILENT")
	if item != "FLAGS" && d.PassOn && !s.Conditional {
		value, err := d.Arguments()
		s.Other = append([]Value{{Word, whole}, {Punctuation, " "}}, value...)
		return s, err
	}
	if item != "FLAGS" {
		d.syntax("unknown STORE item")
	}
	d.sp()
	if d.peek() == '(' {
		s.Flags.Flags = d.flagList()
	} else {
		d.items(func() { d.addFlag(&s.Flags.Flags) })
	}
	return s, d.End()
}

// storeModifier reads one modifier.
func (d *Decoder) storeModifier(s *Store) {
	if !d.word("UNCHANGEDSINCE") || s.Conditional {
		d.syntax("unknown STORE modifier")
	}
	d.sp()
	s.Conditional = true
	s.UnchangedSince = d.modSeq(true)
}

// A Copy has the arguments of COPY, MOVE and their UID forms (RFC 9051 §6.4.7, §6.4.8).
type Copy struct {
	Set     imap.NumSet
	Mailbox string
}

// Copy reads the arguments of COPY or MOVE, or of the UID form if uid is set.
func (d *Decoder) Copy(uid bool) (Copy, error) {
	c := Copy{Set: d.spSet(uid), Mailbox: d.spMailbox()}
	return c, d.End()
}

// UIDExpunge reads the argument of UID EXPUNGE (RFC 9051 §6.4.9).
func (d *Decoder) UIDExpunge() (imap.UIDSet, error) {
	set := d.spSet(true)
	return set.(imap.UIDSet), d.End()
}
