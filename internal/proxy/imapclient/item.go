package imapclient

import (
	"bytes"
	"math"
	"net/mail"
	"regexp"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An Item is one data item of a FETCH response. It is valid until the next item is read.
type Item struct {
	// Name is in upper case, except the field names in a list of header fields. Examples are UID,
	// BODY[1.2.MIME] and BODY[HEADER.FIELDS (Subject)]<0>.
	Name   string
	Number int64         // of UID, RFC822.SIZE, MODSEQ, BINARY.SIZE[]
	Flags  mailbox.Flags // of FLAGS
	Time   time.Time     // of INTERNALDATE; zero if the server's date is invalid
	// Body is the content of BODY[], BINARY[], RFC822, RFC822.HEADER and RFC822.TEXT, or nil for
	// NIL. Unread octets are skipped.
	Body *Literal
	// Raw is the value of any other item, such as ENVELOPE, in the form in which the server sent
	// it, with the headers of literals. It is nil if TooBig is set.
	Raw    []byte
	TooBig bool
	// Invalid is set if the value is useless: no date, no size, or a structure with a stray quote.
	Invalid bool

	buf []byte // memory of Raw
}

// Item reads the next item of the current message. It returns nil after the last item.
func (m *Messages) Item() *Item {
	if !m.open {
		return nil
	}
	r := &m.c.r
	if !r.item(&m.item, &m.items) {
		m.open, m.damaged = false, r.err != nil
		if r.err != nil && !m.c.forgive() && m.fault == nil {
			m.fault = m.c.broken(r.err)
		}
		if m.followed.HasFlags && m.c.Follow != nil {
			m.c.Follow(Update{Kind: Fetched, Row: m.followed})
		}
		return nil
	}
	if m.c.Follow != nil {
		m.followed.add(&m.item)
	}
	if m.item.Body != nil {
		m.item.Body.c = m.c
	}
	switch m.item.Name {
	case "ENVELOPE", "BODY", "BODYSTRUCTURE":
		if m.c.encodesHeaders {
			m.item.Raw = encodeHeaders(m.item.Raw)
		}
	case "UID":
		m.c.uidNext = max(m.c.uidNext, imap.UID(m.item.Number)+1)
	case "MODSEQ":
		m.c.reported(mailbox.ModSeq(m.item.Number))
	}
	return &m.item
}

// Row reads the remaining items of the current message and returns its number, UID, flags and
// mod-sequence. If the server divides a message among several responses, the last Row has all.
func (m *Messages) Row() Row {
	row := m.parts[m.num]
	row.Num = m.num
	for i := m.Item(); i != nil; i = m.Item() {
		row.add(i)
	}
	if row.UID != 0 && row.HasFlags && (row.ModSeq != 0 || !strings.Contains(m.fetch.Items, "MODSEQ")) {
		delete(m.parts, m.num)
		return row
	}
	if m.damaged {
		m.Unreadable++
	}
	if m.parts == nil || len(m.parts) == maxParts {
		m.parts = map[uint32]Row{}
	}
	if len(row.Flags.Keywords) <= maxPartKeywords {
		m.parts[m.num] = row
	}
	return row
}

// Limits of Messages.parts: the number of rows, and the octets of one row's keywords.
const (
	maxParts        = 1 << 16
	maxPartKeywords = 256
)

// Keep counts the keywords of the last Row against Limits.Memory. Call it for each Row that you
// want to keep. If it returns false, the memory limit is reached: discard the Row.
func (m *Messages) Keep() bool { return m.c.r.reserveRow(0) }

func (row *Row) add(i *Item) {
	switch i.Name {
	case "UID":
		row.UID = imap.UID(i.Number)
	case "MODSEQ":
		row.ModSeq = mailbox.ModSeq(i.Number)
	case "FLAGS":
		row.Flags, row.HasFlags = i.Flags, true
	}
}

// row reads all items of a message.
func (r *reader) row(num uint32) Row {
	row := Row{Num: num}
	r.expect('(')
	var i Item
	for n := 0; r.item(&i, &n); {
		row.add(&i)
	}
	return row
}

// item reads the next item of a FETCH response into i. At the end of the response it returns false.
// count is the number of items read from this response.
func (r *reader) item(i *Item, count *int) bool {
	r.closeLiteral()
	r.spaces()
	if r.accept(')') {
		r.line()
		return false
	}
	*count++
	if *count > r.limits.Items {
		r.lose("more than %d items in one FETCH response", r.limits.Items)
	}
	*i = Item{buf: i.buf}
	i.Name = r.itemName()
	r.spaces()
	switch i.Name {
	case "UID":
		quoted := r.accept('"')
		i.Number = int64(r.uid())
		if quoted {
			r.expect('"')
		}
	case "FLAGS":
		i.Flags = r.flags()
	case "MODSEQ":
		listed := r.accept('(')
		i.Number = r.figure(math.MaxInt64)
		if listed {
			r.expect(')')
		}
	case "RFC822.SIZE":
		i.Invalid = !isDigit(r.peek())
		i.Number = r.figure(math.MaxInt64)
	case "INTERNALDATE":
		b, _ := r.nstring()
		i.Time = dateTime(b)
		i.Invalid = i.Time.IsZero()
	case "RFC822", "RFC822.HEADER", "RFC822.TEXT":
		i.Body = r.body()
	default:
		switch {
		case strings.HasPrefix(i.Name, "BODY["), strings.HasPrefix(i.Name, "BINARY["):
			i.Body = r.body()
		case strings.HasPrefix(i.Name, "BINARY.SIZE["):
			i.Invalid = !isDigit(r.peek())
			i.Number = r.figure(math.MaxInt64)
		default:
			r.strayQuote = false
			raw, fits := r.raw(i.buf[:0])
			i.Invalid = r.strayQuote
			i.buf, i.TooBig = raw, !fits
			if fits {
				i.Raw = raw
			}
		}
	}
	return r.err == nil
}

// itemName reads the name of an item with its section and origin, such as BODY[1]<0>. Some
// servers repeat the request instead, BODY.PEEK[1]<0.5>, which gives the same result.
func (r *reader) itemName() string {
	b := r.take(r.scratch[:0], func(c byte) bool { return isAtom(c) && c != '[' && c != '<' })
	if len(b) == 0 {
		r.syntax("expected the name of an item")
	}
	upperCase(b)
	if r.peek() == '[' {
		b = bytes.TrimSuffix(b, []byte(".PEEK"))
		quoted := false
		for r.err == nil {
			c := r.next()
			switch {
			case c == '\r' || c == '\n' || c == 0 || c == '{' || len(b) >= r.limits.Value:
				r.syntax("malformed section")
			case c == '"':
				quoted = !quoted
			}
			b = append(b, c)
			if c == ']' && !quoted {
				break
			}
		}
		if !strings.Contains(string(b), "(") {
			upperCase(b)
		}
	}
	if r.peek() == '<' {
		b = r.take(b, func(c byte) bool { return c == '<' || isDigit(c) })
		if r.accept('.') {
			r.digits()
		}
		r.expect('>')
		b = append(b, '>')
	}
	r.scratch = b
	return r.interned.string(b)
}

// maxFlags limits the keywords of one message, in octets. Real messages have far fewer.
const maxFlags = 64 << 10

// flags reads a list of flags. It leaves out \Recent and other flags that are not stored, and
// keywords that clients could not read or that exceed maxFlags.
func (r *reader) flags() mailbox.Flags {
	var f mailbox.Flags
	r.newKeywords = 0
	most := min(r.limits.Value, maxFlags)
	keywords := r.scratch[:0]
	if !r.accept('(') { // NIL
		r.atom()
		return f
	}
	for r.spaces(); !r.accept(')') && r.err == nil; r.spaces() {
		n := len(keywords)
		keywords = r.take(keywords, isFlag)
		switch word := keywords[n:]; {
		case len(word) == 0:
			r.syntax("expected a flag")
		case !validFlag(word) || len(keywords) >= most:
			keywords = keywords[:n]
		case word[0] == '\\':
			f.System |= mailbox.SystemFlag(imap.Flag(r.interned.string(word)))
			keywords = keywords[:n]
		default:
			keywords = append(keywords, ' ')
		}
	}
	r.scratch = keywords
	if r.err == nil && len(keywords) > 0 {
		isNew := false
		f.Keywords, isNew = r.keywords.canonical(keywords)
		if isNew {
			r.newKeywords = len(f.Keywords)
		}
	}
	return f
}

// isFlag reports whether c may be in a flag. Servers send more characters than the grammar allows.
func isFlag(c byte) bool { return c > ' ' && c != ')' }

// validFlag reports whether clients can read a flag. Many servers send "]" in flags, and clients
// expect that.
func validFlag(flag []byte) bool { return !bytes.ContainsAny(flag, "({%*\"\x7f") }

// dateTime reads the value of INTERNALDATE, also without a zone or in the form of a mail's Date. It
// returns the zero time if the value is invalid.
func dateTime(b []byte) time.Time {
	t, err := time.Parse("_2-Jan-2006 15:04:05 -0700", string(b))
	if err != nil {
		t, err = time.Parse("_2-Jan-2006 15:04:05", string(b))
	}
	if err != nil {
		t, _ = mail.ParseDate(string(dateHyphens.ReplaceAll(b, []byte(" $1 "))))
	}
	if t.Year() <= 1 {
		return time.Time{}
	}
	return t
}

var dateHyphens = regexp.MustCompile(`-([A-Za-z]{3})-`)
