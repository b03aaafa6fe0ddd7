package imapclient

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// Search is UID SEARCH (RFC 9051 §6.4.4), answered by ESEARCH if the server has it.
type Search struct {
	Reply
	Key imapwire.SearchKey // a SearchSet in it must consist of UIDs
	// Lowest says that the caller needs only the lowest UID found, which is then the first one in
	// the field UIDs. A server without ESEARCH returns the other UIDs too.
	Lowest bool

	UIDs imap.UIDSet // ascending, disjoint
	// Truncated is set if UIDs are incomplete, because they took too much memory.
	Truncated bool
	// ModSeq is the highest mod-sequence of the messages found, if Key has a SearchModSeq.
	ModSeq mailbox.ModSeq
	// basic is set if the command goes without ESEARCH, which the server lacks or has refused.
	basic bool
	// blamesExtension is set if the server has refused the command with ESEARCH, and not for its length or
	// for a client's own words.
	blamesExtension bool
	// below, if not 0, limits the search to lower UIDs, because the others were searched before.
	below imap.UID

	pipelined bool // see SearchAll
	responses int  // the number of SEARCH responses that it has taken
	declined  bool // it has left a response to a later search
}

// SearchAll sends the commands in before, and then the searches, in one write. Without ESEARCH, a response
// does not name its command. It is assigned by its order (RFC 9051 §5.5), and if that is in doubt, the
// searches are repeated one by one.
func (c *Conn) SearchAll(ctx context.Context, searches []*Search, before ...Command) error {
	var cmds []Command
	for _, s := range searches {
		s.pipelined = true
		cmds = append(cmds, s)
	}
	err := c.Do(ctx, slices.Concat(before, cmds)...)
	overlapped := slices.ContainsFunc(searches, func(s *Search) bool { return s.declined })
	irregular := slices.ContainsFunc(searches, func(s *Search) bool { return s.responses != 1 })
	if err != nil || !overlapped || !irregular {
		return err
	}
	for _, s := range searches {
		*s = Search{Key: s.Key, Lowest: s.Lowest}
	}
	return c.Do(ctx, cmds...)
}

func (*Search) name() string { return "UID SEARCH" }

func (s *Search) write(w *writer) {
	w.raw("UID SEARCH ")
	s.basic = s.basic || !w.c.usesESearch()
	if !s.basic {
		if s.Lowest {
			w.raw("RETURN (MIN) ")
		} else {
			w.raw("RETURN (ALL) ")
		}
	}
	// A server with UTF8=ACCEPT enabled refuses CHARSET (RFC 6855 §3).
	if !hasOnlyASCII(s.Key) && !w.c.utf8 {
		w.raw("CHARSET UTF-8 ")
	}
	if s.below > 0 {
		w.raw("UID ")
		w.uids(imap.UIDSet{{Start: 1, Stop: s.below - 1}})
		w.raw(" ")
	}
	imapwire.WriteKeys(keyWriter{w}, s.Key)
}

func (s *Search) next(l *messageLimit, refused bool) (more, stuck bool) {
	switch {
	case refused || l == nil || l.lowest == 1:
		return false, false
	case l.lowest == 0 || s.below > 0 && l.lowest >= s.below:
		return false, true
	}
	s.below = l.lowest
	return true, false
}

func (s *Search) data(c *Conn, kind string, r *reader) bool {
	if kind != "SEARCH" {
		return false
	}
	if s.pipelined && s.responses > 0 && slices.ContainsFunc(c.pending, lacksSearchResponse) {
		s.declined = true
		return false
	}
	s.responses++
	s.plain(r)
	return true
}

func lacksSearchResponse(p *pending) bool {
	s, ok := p.cmd.(*Search)
	return ok && !p.done && s.responses == 0
}

// plain reads a SEARCH response (RFC 3501 §7.2.5). A server may send several, or none if it has
// found nothing.
func (s *Search) plain(r *reader) {
	for r.spaces(); r.err == nil; r.spaces() {
		switch c := r.peek(); {
		case isDigit(c):
			uid := imap.UID(r.number())
			n := len(s.UIDs)
			if s.Truncated || uid == 0 { // no command can name a message with UID 0
				continue
			}
			uidset.Add(&s.UIDs, uid)
			if len(s.UIDs) > n && !r.reserve(rangeSize) {
				s.UIDs, s.Truncated = s.UIDs[:n], true
			}
		case c == '(': // (MODSEQ n), RFC 7162 §3.1.5
			r.list(func() {
				if r.keyword() == "MODSEQ" {
					r.spaces()
					s.ModSeq = r.modSeq()
				}
			})
		default:
			return
		}
	}
}

// esearch reads the part of an ESEARCH response after its tag (RFC 4731 §3.1).
func (s *Search) esearch(r *reader) {
	for r.spaces(); r.err == nil && isAtom(r.peek()); r.spaces() {
		item := r.keyword()
		r.spaces()
		if item == "UID" || isLineEnd(r.peek()) { // with no matches, ALL may come without a set
			continue
		}
		switch item {
		case "ALL":
			set, whole := r.ranges()
			s.UIDs, s.Truncated = append(s.UIDs, set...), s.Truncated || !whole
		case "MIN":
			uidset.Add(&s.UIDs, r.uid())
		case "MODSEQ":
			s.ModSeq = r.modSeq()
		default:
			r.ignore()
		}
	}
}

func (s *Search) ended(c *Conn) {
	s.UIDs = uidset.Merge(s.UIDs)
	if s.blamesExtension && s.Err == nil { // so it was not the key that the server has refused
		c.dialer.esearchFails.Store(true)
	}
}

func (c *Conn) usesESearch() bool {
	return c.caps.Has(imap.CapESearch) && !c.dialer.esearchFails.Load()
}

// Sort is UID SORT (RFC 5256 §3) of a set of messages.
type Sort struct {
	Reply
	Criteria []imapwire.SortCriterion
	UIDs     imap.UIDSet

	answer Search
}

// Order returns the messages that the server has named, in its order. It may lack some.
func (s *Sort) Order() []imap.UID { return uidset.List(s.answer.UIDs) }

func (*Sort) name() string { return "UID SORT" }

func (s *Sort) write(w *writer) {
	var words []string
	for _, by := range s.Criteria {
		if by.Reverse {
			words = append(words, "REVERSE")
		}
		words = append(words, string(by.Key))
	}
	w.raw("UID SORT ")
	w.atoms(words)
	w.raw(" UTF-8 UID ")
	w.uids(s.UIDs)
}

func (s *Sort) data(c *Conn, kind string, r *reader) bool {
	return kind == "SORT" && s.answer.data(c, "SEARCH", r)
}

// A keyWriter is a imapwire.KeyWriter.
type keyWriter struct{ *writer }

func (w keyWriter) Raw(text string)                    { w.raw(text) }
func (w keyWriter) Atom(word string)                   { w.atom(word) }
func (w keyWriter) Text(text string)                   { w.string(text) }
func (w keyWriter) Arguments(unknown []imapwire.Value) { w.values(unknown) }

func (w keyWriter) Keyword(name string) {
	switch {
	case !isKeyword(name):
		w.raw(imapwire.NoMessage)
	case !isASCII(name) && w.c.MayBeDovecot(): // it refuses such atoms
		w.raw("KEYWORD ")
		w.string(name)
	default:
		w.raw("KEYWORD ")
		w.atom(name)
	}
}

// isKeyword reports whether a message can have this keyword: reader.flags would return it.
func isKeyword(name string) bool { return isWord(name) && validFlag([]byte(name)) }

// hasOnlyASCII reports whether all texts in key are ASCII.
func hasOnlyASCII(key imapwire.SearchKey) bool {
	return imapwire.EveryKey(key, func(k imapwire.SearchKey) bool {
		switch k := k.(type) {
		case imapwire.SearchText:
			return isASCII(k.Text)
		case imapwire.SearchOther:
			return !slices.ContainsFunc(k.Argument, func(v imapwire.Value) bool { return !isASCII(v.Text) })
		}
		return true
	})
}
