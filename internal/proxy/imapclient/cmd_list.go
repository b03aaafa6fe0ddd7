package imapclient

import (
	"math"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// List is LIST, or LSUB if LSub is set (RFC 9051 §6.3.9, RFC 3501 §6.3.9). The fields Select and
// Return need LIST-EXTENDED (RFC 5258 §3).
type List struct {
	Reply
	LSub      bool
	Reference string
	Patterns  []string    // one, or several with LIST-EXTENDED; nil: "*"
	Select    []string    // selection options, such as SUBSCRIBED or SPECIAL-USE
	Return    []string    // return options, such as SUBSCRIBED, SPECIAL-USE, CHILDREN
	Status    StatusItems // of each mailbox (RFC 5819 §2)

	Entries []Entry
	// Truncated is set if Entries are incomplete, because they took too much memory.
	Truncated bool
	// Unreadable is the number of responses that may have named a mailbox, but gave no Entry.
	Unreadable int
	byName     map[string]int // index into Entries, used only if Status is not 0
}

// An Entry is one mailbox in the answer to LIST. Names that could not be sent back to the server
// are left out, and List.Unreadable counts them.
type Entry struct {
	Name      string // UTF-8, with the server's delimiter
	Delimiter string // one octet, or empty
	Attrs     []imap.MailboxAttr
	Status    *StatusData // nil if not requested, or not sent
}

// The approximate memory of results without their texts, in octets.
const (
	stringSize     = 16
	entrySize      = 96
	statusDataSize = 96
)

func (l *List) name() string {
	if l.LSub {
		return "LSUB"
	}
	return "LIST"
}

func (l *List) write(w *writer) {
	w.raw(l.name())
	w.raw(" ")
	if len(l.Select) > 0 {
		w.atoms(l.Select)
		w.raw(" ")
	}
	w.mailbox(l.Reference)
	w.raw(" ")
	switch len(l.Patterns) {
	case 0:
		w.raw("*")
	case 1:
		w.mailbox(l.Patterns[0])
	default:
		w.raw("(")
		for i, p := range l.Patterns {
			if i > 0 {
				w.raw(" ")
			}
			w.mailbox(p)
		}
		w.raw(")")
	}
	returns := l.Return
	if l.Status != 0 {
		returns = append(returns[:len(returns):len(returns)], "STATUS ("+l.Status.String()+")")
		l.byName = map[string]int{}
	}
	if len(returns) > 0 {
		w.raw(" RETURN (" + strings.Join(returns, " ") + ")")
	}
}

func (l *List) data(c *Conn, kind string, r *reader) bool {
	switch {
	case kind == "STATUS" && l.Status != 0:
		var s StatusData
		raw, items := r.nameAndRest(statusItemsAt)
		name, _ := decodeName(raw, c.utf8)
		i, listed := l.byName[name]
		if c.notifying && (!listed || l.Entries[i].Status != nil) {
			c.notifyStatus(raw, items)
		} else if listed && s.read(r, items, l.Status) && r.reserve(statusDataSize) {
			l.Entries[i].Status = &s
		}
		return true
	case kind != l.name():
		return false
	}
	var e Entry
	fits := !l.Truncated
	r.spaces()
	if r.accept('(') {
		// One response may have millions of attributes. Its list may lack the closing parenthesis.
		for r.spaces(); r.err == nil && !r.accept(')') && r.peek() != '"'; r.spaces() {
			a := r.atom()
			fits = fits && r.reserve(stringSize+len(a))
			if fits {
				e.Attrs = append(e.Attrs, imap.MailboxAttr(r.interned.string(a)))
			}
		}
	} else if r.peek() != '"' {
		r.atom() // NIL
	}
	r.spaces()
	e.Delimiter = r.delimiter()
	r.spaces()
	if r.err == nil && isLineEnd(r.peek()) && len(l.Patterns) == 1 && l.Patterns[0] == "" {
		c.delimiter, c.listedRoot = e.Delimiter, true // the root without its empty name
		return true
	}
	raw, extended := r.nameAndRest(extendedDataAt)
	var ok bool
	e.Name, ok = decodeName(raw, c.utf8)
	if r.err == nil && len(l.Patterns) == 1 && (l.Patterns[0] == "" || !c.listedRoot && e.Name == mailbox.Inbox) {
		c.delimiter, c.listedRoot = e.Delimiter, true
	}
	r.skipExtended(extended)
	switch {
	case r.err != nil:
		l.Unreadable++
	case len(raw) == 0: // the root of the hierarchy
	case !ok:
		c.skipped++
		l.Unreadable++
	case !fits || !r.reserve(entrySize+2*len(e.Name)): // the name is also a key of byName
		l.Truncated = true
	default:
		if l.byName != nil {
			l.byName[e.Name] = len(l.Entries)
		}
		l.Entries = append(l.Entries, e)
	}
	return true
}

// StatusItems is a set of STATUS items.
type StatusItems uint16

// The items of STATUS (RFC 9051 §6.3.11, RFC 7162 §3.1.7, RFC 8474 §4.3).
const (
	StatusMessages StatusItems = 1 << iota
	StatusUIDNext
	StatusUIDValidity
	StatusUnseen
	StatusRecent        // IMAP4rev1
	StatusDeleted       // IMAP4rev2, QUOTA=RES-STORAGE
	StatusSize          // IMAP4rev2, STATUS=SIZE
	StatusHighestModSeq // CONDSTORE
	StatusMailboxID     // OBJECTID
)

var statusNames = [...]string{"MESSAGES", "UIDNEXT", "UIDVALIDITY", "UNSEEN", "RECENT", "DELETED", "SIZE",
	"HIGHESTMODSEQ", "MAILBOXID"}

// String returns the names of the items, separated by spaces.
func (i StatusItems) String() string {
	var names []string
	for bit, name := range statusNames {
		if i&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// StatusData is the content of a STATUS response.
type StatusData struct {
	Has           StatusItems // items that the server sent
	Messages      uint32
	UIDNext       imap.UID
	UIDValidity   uint32
	Unseen        uint32
	Recent        uint32
	Deleted       uint32
	Size          int64
	HighestModSeq mailbox.ModSeq
	MailboxID     string
}

// read adds the items of a STATUS response, and reports whether they are valid. asked are the
// requested items. HighestModSeq becomes 0 if QRESYNC cannot work: it needs UIDNEXT and the server's
// own UIDVALIDITY.
func (s *StatusData) read(from *reader, items []byte, asked StatusItems) bool {
	r, folded := from.text(items), false
	r.list(func() {
		has := StatusItems(0)
		if bit := slices.Index(statusNames[:], r.keyword()); bit >= 0 {
			has = 1 << bit
		}
		r.spaces()
		s.Has |= has
		switch has {
		case StatusMessages:
			s.Messages = uint32(r.figure(math.MaxUint32))
		case StatusUIDNext:
			s.UIDNext = imap.UID(r.figure(math.MaxUint32))
		case StatusUIDValidity:
			s.UIDValidity, folded = r.uidValidity()
		case StatusUnseen:
			s.Unseen = uint32(r.figure(math.MaxUint32))
		case StatusRecent:
			s.Recent = uint32(r.figure(math.MaxUint32))
		case StatusDeleted:
			s.Deleted = uint32(r.figure(math.MaxUint32))
		case StatusSize:
			s.Size = r.figure(math.MaxInt64)
		case StatusHighestModSeq:
			s.HighestModSeq = r.modSeq()
		case StatusMailboxID:
			s.MailboxID = r.objectID()
		default:
			r.ignore()
		}
	})
	if folded || asked&StatusUIDNext != 0 && s.UIDNext == 0 {
		s.HighestModSeq = 0
	}
	if r.err != nil {
		from.fail(r.err)
	}
	return from.err == nil
}

// Status is STATUS (RFC 9051 §6.3.11).
type Status struct {
	Reply
	Mailbox string
	Items   StatusItems

	Data  StatusData
	named bool // Data is from a response with the name Mailbox
}

func (*Status) name() string { return "STATUS" }

func (s *Status) write(w *writer) {
	w.raw("STATUS ")
	w.mailbox(s.Mailbox)
	w.raw(" (" + s.Items.String() + ")")
}

func (s *Status) data(c *Conn, kind string, r *reader) bool {
	if kind != "STATUS" {
		return false
	}
	raw, items := r.nameAndRest(statusItemsAt)
	name, _ := decodeName(raw, c.utf8)
	for _, p := range c.pending { // the reply to s may come after the response for a later command
		if to, ok := p.cmd.(*Status); ok && !p.done && SameName(to.Mailbox, name) {
			if !to.named {
				to.Data, to.named = StatusData{}, true
			}
			to.Data.read(r, items, to.Items)
			return true
		}
	}
	if c.notifying {
		c.notifyStatus(raw, items)
	} else if !s.named { // the server may spell the name in its own way
		s.Data = StatusData{}
		s.Data.read(r, items, s.Items)
	}
	return true
}
