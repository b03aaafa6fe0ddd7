package imapclient

import (
	"math"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Select is SELECT or EXAMINE (RFC 9051 §6.3.2, §6.3.3). If it fails, no mailbox is selected.
type Select struct {
	Reply
	Mailbox   string // UTF-8
	ReadOnly  bool   // EXAMINE
	CondStore bool   // ask for mod-sequences (RFC 7162 §3.1.8)
	// Since, if set, asks for changes by QRESYNC (RFC 7162 §3.2.5), which must be enabled.
	Since *Since

	// The server's responses.
	Exists         uint32
	Recent         uint32   // number of messages with \Recent
	FirstUnseen    uint32   // sequence number, 0 if not sent
	UIDValidity    uint32   // never 0 after OK
	NoUIDValidity  bool     // the server has sent none, or 0; UIDValidity is 1
	NoExists       bool     // the server has not sent the number of messages
	UIDNext        imap.UID // 0 if not sent: Courier omits it
	HighestModSeq  mailbox.ModSeq
	NoModSeq       bool        // the mailbox has no mod-sequences
	Flags          []imap.Flag // defined in the mailbox, as many as fit into Limits.Memory
	Permanent      []imap.Flag // as many as fit into Limits.Memory
	MailboxID      string      // RFC 8474 §4.1
	UIDNotSticky   bool
	ServerReadOnly bool // READ-ONLY: the server does not allow changes

	// Vanished and Changed are the changes requested by the field Since. They are valid only if
	// UIDValidity is still Since.UIDValidity. Truncated is set if they are incomplete, because
	// there were too many, because some may belong to the mailbox that was selected before, or
	// because the server refuses to report them.
	Vanished  imap.UIDSet
	Changed   []Row
	Truncated bool

	basic           bool // the command goes without Since, which the server has refused
	blamesExtension bool // the server has answered BAD to Since, and not for the length of the command
	counted         bool // Exists was received, and the command has not ended
	folded          bool // UIDValidity is not the server's number
	overtaken       bool // the mailbox has changed during the command
}

// Since says what the client already knows of a mailbox. The server then reports only later
// changes.
type Since struct {
	UIDValidity uint32
	ModSeq      mailbox.ModSeq
	Known       imap.UIDSet // UIDs that the client knows; empty: all below UIDNEXT
}

func (s *Select) name() string {
	if s.ReadOnly {
		return "EXAMINE"
	}
	return "SELECT"
}

func (s *Select) asksChanges() bool { return s.Since != nil && !s.basic }

func (s *Select) write(w *writer) {
	w.c.leaveMailbox()
	s.basic = s.basic || s.Since != nil && w.c.dialer.qresyncFails.Load()
	w.raw(s.name())
	w.raw(" ")
	w.mailbox(s.Mailbox)
	switch {
	case s.asksChanges():
		w.raw(" (QRESYNC (")
		w.number(uint64(s.Since.UIDValidity))
		w.raw(" ")
		w.number(uint64(s.Since.ModSeq))
		if len(s.Since.Known) > 0 {
			w.raw(" ")
			w.uids(s.Since.Known)
		}
		w.raw("))")
	case s.CondStore:
		w.raw(" (CONDSTORE)")
	}
}

func (s *Select) update(r *reader, u *Update) bool {
	switch u.Kind {
	case Exists:
		// A second EXISTS with another number is an update: a message has arrived during SELECT.
		news := s.counted && u.Num != s.Exists
		s.Exists, s.counted = u.Num, true
		return !news
	case Fetched:
		if s.Since == nil {
			return false
		}
		s.Truncated = s.Truncated || !r.reserveRow(rowSize)
		if !s.Truncated {
			s.Changed = append(s.Changed, u.Row)
		}
		// A row with a mod-sequence above HIGHESTMODSEQ is also an update: the message has changed
		// again during SELECT.
		return s.HighestModSeq == 0 || u.Row.ModSeq <= s.HighestModSeq
	case Vanished:
		if !u.Earlier || s.Since == nil {
			return false
		}
		s.Truncated = s.Truncated || u.Truncated
		s.Vanished = append(s.Vanished, u.UIDs...)
	case Flags:
	default:
		return false
	}
	return true
}

func (s *Select) data(_ *Conn, kind string, r *reader) bool {
	if kind != "FLAGS" {
		return false
	}
	s.Flags = nil
	r.spaces()
	r.list(func() {
		r.scratch = r.take(r.scratch[:0], isFlag)
		if validFlag(r.scratch) && r.reserve(len(r.scratch)+16) {
			s.Flags = append(s.Flags, imap.Flag(r.interned.string(r.scratch)))
		}
	})
	return true
}

func (s *Select) code(c *Conn, code imap.ResponseCode, arg *reader) bool {
	switch code {
	case "CLOSED":
		// Earlier responses belong to the previously selected mailbox (RFC 7162 §3.2.11). But Stalwart
		// sends the changes of the new one first.
		s.Exists, s.counted = 0, false
		s.Recent = 0
		if c.selected.Name != s.Mailbox && len(s.Changed)+len(s.Vanished) > 0 {
			s.Vanished, s.Changed, s.Truncated = nil, nil, true
		}
	case "UIDVALIDITY":
		s.UIDValidity, s.folded = arg.uidValidity()
	case "UIDNEXT":
		s.UIDNext = imap.UID(arg.figure(math.MaxUint32))
	case "UNSEEN":
		s.FirstUnseen = uint32(arg.figure(math.MaxUint32))
	case "HIGHESTMODSEQ":
		s.HighestModSeq = arg.modSeq()
	case "NOMODSEQ":
		s.NoModSeq = true
	case "PERMANENTFLAGS":
		s.Permanent = nil
		arg.list(func() {
			if f := arg.take(nil, isFlag); (validFlag(f) || string(f) == `\*`) && c.r.reserve(len(f)+16) {
				s.Permanent = append(s.Permanent, imap.Flag(f))
			}
		})
	case "MAILBOXID":
		s.MailboxID = arg.objectID()
	case "UIDNOTSTICKY":
		s.UIDNotSticky = true
	case "READ-ONLY":
		s.ServerReadOnly = true
	case "READ-WRITE":
		s.ServerReadOnly = false
	default:
		return false
	}
	return true
}

func (s *Select) ended(c *Conn) {
	s.Vanished, s.NoExists, s.counted = uidset.Merge(s.Vanished), !s.counted, false
	c.selected = Selected{}
	c.uidNext = 0
	c.exists = s.Exists
	c.loseModSeq()
	c.Seen = 0
	c.latest = s.HighestModSeq
	s.Truncated = s.Truncated || s.basic
	if s.Err == nil && s.blamesExtension { // so it was not the name that the server has refused
		c.dialer.qresyncFails.Store(true)
	}
	if s.Err == nil {
		s.NoUIDValidity, s.UIDValidity = s.UIDValidity == 0, max(s.UIDValidity, 1)
		s.NoModSeq = s.NoModSeq || s.folded // QRESYNC needs the server's own UIDVALIDITY
		c.uidNext = s.UIDNext
		if !s.overtaken && !s.NoModSeq && s.Exists > 0 {
			c.modseq = s.HighestModSeq
			c.unnumbered = false
		}
		c.selected = Selected{Name: s.Mailbox, ReadOnly: s.ReadOnly, UIDValidity: s.UIDValidity}
	}
}

// objectID reads an object ID in parentheses (RFC 8474 §7). It returns "" for an invalid ID, such
// as Cyrus 3.6 sends.
func (r *reader) objectID() string {
	r.expect('(')
	id := strings.TrimSpace(string(r.take(nil, func(c byte) bool { return c != ')' && c != '\r' && c != '\n' })))
	r.expect(')')
	invalid := func(c rune) bool {
		return c >= 0x80 || !isLetter(byte(c)) && !isDigit(byte(c)) && c != '-' && c != '_'
	}
	if len(id) > 255 || strings.ContainsFunc(id, invalid) {
		return ""
	}
	return id
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }
