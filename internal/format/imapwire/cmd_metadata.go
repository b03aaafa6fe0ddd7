package imapwire

import (
	"bytes"
	"strings"
)

// A GetMetadata has the arguments of GETMETADATA (RFC 5464 §4.2).
type GetMetadata struct {
	Mailbox string // empty: the server
	Entries []string
	MaxSize int64 // the largest value to return, in octets; -1: no limit
	Depth   int   // levels below each entry that are returned too; -1: all
}

// An Entry is an entry of METADATA with its value.
type Entry struct {
	Name  string // in lower case
	Value []byte // nil: NIL
}

// A SetMetadata has the arguments of SETMETADATA (RFC 5464 §4.3).
type SetMetadata struct {
	Mailbox string // empty: the server
	Entries []Entry
}

// maxEntries limits the entries of one command.
const maxEntries = 1000

// GetMetadata reads the arguments of GETMETADATA. The options may be before or after the mailbox,
// because the examples in the RFC differ from its grammar.
func (d *Decoder) GetMetadata() (GetMetadata, error) {
	g := GetMetadata{MaxSize: -1}
	option := func() { d.metadataOption(&g) }
	entry := func() { d.addEntry(&g.Entries) }
	d.sp()
	if d.peek() == '(' {
		d.list(false, option)
		d.sp()
	}
	g.Mailbox = d.mailbox()
	d.sp()
	if d.peek() != '(' {
		entry()
		return g, d.End()
	}
	// This list has the options, if it does not begin with an entry.
	options := false
	d.list(false, func() {
		if c := d.peek(); options || len(g.Entries) == 0 && c != '/' && c != '"' && c != '{' {
			options = true
			option()
		} else {
			entry()
		}
	})
	if options {
		d.sp()
		d.itemOrList(entry)
	}
	return g, d.End()
}

// metadataOption reads MAXSIZE or DEPTH with its value.
func (d *Decoder) metadataOption(g *GetMetadata) {
	name := d.keyword()
	d.sp()
	switch name {
	case "MAXSIZE":
		g.MaxSize = d.number64()
	case "DEPTH":
		depth, ok := map[string]int{"0": 0, "1": 1, "INFINITY": -1}[d.keyword()]
		if !ok {
			d.syntax("DEPTH is 0, 1 or infinity")
		}
		g.Depth = depth
	default:
		d.syntax("unknown GETMETADATA option")
	}
}

// SetMetadata reads the arguments of SETMETADATA.
func (d *Decoder) SetMetadata() (SetMetadata, error) {
	s := SetMetadata{Mailbox: d.spMailbox()}
	d.sp()
	d.list(false, func() {
		entry := Entry{Name: d.entryName()}
		if strings.Count(entry.Name, "/") < 2 {
			d.syntax("an entry has at least two parts, such as /private/comment")
		}
		d.sp()
		entry.Value = d.entryValue()
		d.needRoom(len(s.Entries), maxEntries, "entries")
		s.Entries = append(s.Entries, entry)
	})
	return s, d.End()
}

// entryValue reads a string, a literal8 or NIL.
func (d *Decoder) entryValue() []byte {
	if d.peek() == '~' {
		return append([]byte{}, d.literalOctets()...)
	}
	if s, ok := d.nstring(); ok {
		return []byte(s)
	}
	return nil
}

func (d *Decoder) addEntry(list *[]string) {
	d.needRoom(len(*list), maxEntries, "entries")
	*list = append(*list, d.entryName())
}

// entryName reads the name of an entry, which is not case-sensitive, and returns it in lower case
// (RFC 5464 §3.2).
func (d *Decoder) entryName() string {
	name := strings.ToLower(d.astring())
	switch {
	case strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c > '~' || c == '*' || c == '%' }):
		d.syntax("invalid character in the name of an entry")
	case name != "/private" && name != "/shared" && !strings.HasPrefix(name, "/private/") && !strings.HasPrefix(name, "/shared/"):
		d.syntax("the name of an entry begins with /private or /shared")
	case strings.Contains(name, "//") || strings.HasSuffix(name, "/"):
		d.syntax("the name of an entry has an empty part")
	}
	return name
}

// Metadata appends a whole METADATA response with values (RFC 5464 §4.4.1). An empty mailbox means
// the server.
func (e *Encoder) Metadata(mailbox string, entries []Entry) {
	e.Raw("* METADATA ")
	e.Mailbox(mailbox)
	e.SP()
	writeList(e, entries, func(entry Entry) {
		e.AString(entry.Name)
		e.SP()
		switch {
		case entry.Value == nil:
			e.NIL()
		case bytes.IndexByte(entry.Value, 0) >= 0:
			e.LiteralHeader(int64(len(entry.Value)), true)
			e.Buf = append(e.Buf, entry.Value...)
		default:
			e.String(string(entry.Value))
		}
	})
	e.CRLF()
}
