package imapclient

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"
)

// An arrival is the kind of a response that was read.
type arrival uint8

const (
	untagged  arrival = iota // already handled
	tagged                   // a command has ended
	continued                // "+" with any text
	message                  // a FETCH response for Messages, read up to its list
)

// step reads one response. If it is a FETCH response for Messages, step reads only its beginning.
func (c *Conn) step() (arrival, error) {
	r := &c.r
	for c.messages != nil && c.messages.Item() != nil { // skip the unread items of the previous message
	}
	if r.err != nil { // it was not forgiven, so the beginning of the next response is unknown
		return untagged, c.broken(r.err)
	}
	r.response()
	if c.echo.hasBegun() {
		return c.checkEcho(c.stepInEcho())
	}
	a := untagged
	switch r.peek() {
	case '\r', '\n': // some servers send empty lines
		r.line()
	case '*':
		r.next()
		r.spaces()
		a = c.untagged()
	case '+':
		r.next()
		r.spaces()
		r.plainText()
		a = continued
	default:
		a = c.tagged()
	}
	if c.echo.state != echoImpossible {
		return c.checkEcho(a)
	}
	if r.err != nil && !c.forgive() {
		return a, c.broken(r.err)
	}
	return a, nil
}

// forgive skips the rest of an invalid response, so that it costs no more than its own content. It
// returns false if the connection must end.
func (c *Conn) forgive() bool {
	text, ok := c.r.recover(c.messages != nil && !c.messages.closing)
	if !ok {
		return false
	}
	c.odd(text)
	return true
}

func (c *Conn) odd(text string) {
	c.skipped++
	if c.Odd != nil {
		c.Odd(text)
	}
}

// broken ends the connection with err, or with the server's BYE if it sent one before closing.
func (c *Conn) broken(err error) error {
	if e, ok := errors.AsType[*NetworkError](err); ok && e.Op == "read" {
		switch {
		case c.bye != nil:
			err = c.bye
		case c.writeErr != nil:
			err = c.writeErr
		case e.Err == io.EOF:
			err = &NetworkError{Op: "read", Err: io.ErrUnexpectedEOF}
		}
	}
	return c.end(err)
}

// tagged reads the response that ends a command.
func (c *Conn) tagged() arrival {
	r := &c.r
	tag := string(r.atom())
	if c.skips.endsProbe(tag) {
		r.plainText()
		return tagged
	}
	if c.echo.endsBarrier(tag) {
		c.skips.noteBarrier()
		r.plainText()
		return tagged
	}
	i := slices.IndexFunc(c.pending, func(p *pending) bool { return p.tag == tag })
	if i < 0 || c.pending[i].done {
		if isTag(tag) {
			r.lost = true // the reply to another command would be missing
		}
		r.syntax("response with an unknown tag")
		return untagged
	}
	r.lost = true
	r.spaces()
	kind := r.keyword()
	s := r.status(kind)
	p := c.pending[i]
	mayBeForged := c.echo.hasBegun()
	if mayBeForged {
		s.code = ""
	}
	if kind == "OK" && c.echo.refutesOK(p.cmd) {
		r.fail(errEcho)
	}
	c.echo.noteText()
	if r.err == nil {
		c.handleCode(&s, p) // NO may have a code too: MODIFIED (RFC 7162 §3.1.3)
	}
	if r.err != nil {
		return tagged // the reply is incomplete or invalid: ignore it
	}
	if kind == "BAD" {
		c.suspectSkip(p.cmd)
	}
	stuck := false
	if l, ok := p.cmd.(limited); ok {
		p.more, stuck = l.next(p.limit, kind != "OK")
	}
	switch {
	case p.more:
	case kind == "OK" && !stuck:
		p.cmd.reply().ok(&s)
		if _, passed := p.cmd.(*Raw); !passed { // its client gets the whole reply
			c.noteAlert(&s)
		}
	case kind == "OK" || kind == "NO" || kind == "BAD":
		e := c.newStatusError(p, &s)
		p.more = c.retriesBasic(p, e)
		if p.more {
			p.retriedOn = e
			break
		}
		p.cmd.reply().Err = e
		if c.Refused != nil && !c.lackedMessages(p) && !mayBeForged {
			c.Refused(e)
		}
	default:
		r.syntax("tagged response is not OK, NO or BAD")
		return tagged
	}
	p.done = true
	if e, ok := p.cmd.(ender); ok && !p.more {
		e.ended(c)
	}
	return tagged
}

// current returns the first command that has not ended.
func (c *Conn) current() Command {
	for _, p := range c.pending {
		if !p.done {
			return p.cmd
		}
	}
	return nil
}

// offer offers a response to the commands in progress, in order, until one accepts it. It reports
// whether a command has accepted it. Servers behave as if they ran commands in order (RFC 9051
// §5.5). But the reply to a command may arrive after data for the next command: Dovecot delays the
// replies to STORE and SEARCH, to synchronise the mailbox only once. Before a Select has ended, no
// response belongs to a later command.
func (c *Conn) offer(take func(p *pending) bool) bool {
	for _, p := range c.pending {
		if p.done {
			continue
		}
		if take(p) {
			return true
		}
		if _, ok := p.cmd.(*Select); ok {
			return false
		}
	}
	return false
}

// untagged reads the part of an untagged response after its "* ".
func (c *Conn) untagged() arrival {
	r := &c.r
	if isDigit(r.peek()) {
		return c.numbered()
	}
	switch kind := r.keyword(); kind {
	case "OK", "NO", "BAD":
		s := r.status(kind)
		if kind != "OK" {
			c.echo.noteText()
		}
		if r.err == nil {
			c.noteAlert(&s)
			c.condition(&s)
		}
	case "BYE":
		s := r.status(kind)
		c.echo.noteText()
		c.bye = &ByeError{Code: s.code, Text: s.text}
		c.socket.await(awaitResponse) // also in IDLE: the server should close the connection now
	case "PREAUTH":
		r.status(kind)
		r.lose("PREAUTH after the greeting")
	case "CAPABILITY":
		if c.echo.barrier != "" { // only its tag matters
			r.plainText()
			break
		}
		c.setCaps(r)
		r.line()
	case "ENABLED":
		r.spaces()
		for r.err == nil && isAtom(r.peek()) {
			c.enable(r.keyword())
			r.spaces()
		}
		r.line()
	case "FLAGS":
		if !c.offer(func(p *pending) bool { return p.cmd.data(c, kind, r) }) {
			r.spaces()
			r.ignore()
		}
		r.line()
		c.update(&Update{Kind: Flags})
	case "VANISHED":
		r.lost = true
		c.vanished()
	case "ESEARCH":
		r.lost = true
		c.esearch()
	default:
		r.lost = kind == "SEARCH"
		c.echo.noteData(c.current(), kind)
		if c.offer(func(p *pending) bool { return p.cmd.data(c, kind, r) }) {
			r.line()
		} else if !c.notification(kind) {
			c.skipUnknown()
		}
	}
	return untagged
}

// numbered reads an untagged response that begins with a number.
func (c *Conn) numbered() arrival {
	r := &c.r
	r.lost = true
	n := r.number()
	r.spaces()
	switch kind := r.keyword(); kind {
	case "EXISTS":
		r.rest()
		c.update(&Update{Kind: Exists, Num: n})
	case "EXPUNGE":
		r.rest()
		if n == 0 {
			r.syntax("EXPUNGE of message 0")
		}
		c.update(&Update{Kind: Expunged, Num: n})
	case "FETCH":
		r.lost = false
		r.spaces()
		if m := c.messages; m != nil && !m.closing && c.offer(isFetch) {
			m.begin(n)
			if r.err != nil {
				m.open = false
				m.Unreadable++
				return untagged
			}
			return message
		}
		c.update(&Update{Kind: Fetched, Row: r.row(n)})
	case "RECENT":
		r.rest()
		if s, selecting := c.current().(*Select); selecting {
			s.Recent = n
		}
	default:
		c.skipUnknown()
	}
	return untagged
}

func isFetch(p *pending) bool {
	_, ok := p.cmd.(*Messages)
	return ok
}

// vanished reads VANISHED (RFC 7162 §3.2.10).
func (c *Conn) vanished() {
	r := &c.r
	u := Update{Kind: Vanished}
	r.spaces()
	if r.accept('(') {
		if r.keyword() != "EARLIER" {
			r.syntax("unknown tag in VANISHED")
		}
		r.expect(')')
		r.spaces()
		u.Earlier = true
	}
	var whole bool
	u.UIDs, whole = r.uids()
	u.Truncated = !whole
	r.line()
	c.update(&u)
}

// esearch reads an ESEARCH response (RFC 4731 §3.1), which contains the tag of its command.
func (c *Conn) esearch() {
	r := &c.r
	tag := ""
	r.spaces()
	if r.peek() == '(' {
		r.list(func() {
			if r.keyword() == "TAG" {
				r.spaces()
				tag = string(r.astring())
			}
		})
	}
	took := c.offer(func(p *pending) bool {
		s, ok := p.cmd.(*Search)
		if !ok || tag != "" && tag != p.tag {
			return false
		}
		s.esearch(r)
		r.line()
		return true
	})
	if !took {
		c.skipUnknown()
	}
}

// skipUnknown skips the rest of a response that no command wants.
func (c *Conn) skipUnknown() {
	if c.r.err == nil {
		c.skipped++
		c.r.rest()
	}
}

// condition handles an untagged OK, NO or BAD.
func (c *Conn) condition(s *status) {
	if c.offer(func(p *pending) bool { return c.handleCode(s, p) }) {
		return
	}
	if s.code == "UIDVALIDITY" {
		// No SELECT is in progress, so the selected mailbox itself has a new UIDVALIDITY.
		c.selected.UIDValidity = lastingValidity(c.r.text(s.arg).uidValidity())
	}
	if s.kind != imap.StatusResponseTypeOK {
		c.loseModSeq() // Dovecot says NO while the mailbox was replaced by another one
	}
	u := Update{Kind: Notice, Code: s.code, Text: s.text}
	switch {
	case c.r.err != nil:
	case s.code == "NOTIFICATIONOVERFLOW":
		c.notify(u)
	case s.code == "UIDVALIDITY" && c.Follow != nil:
		c.Follow(u)
	default:
		c.unsolicited(u)
	}
}

// handleCode passes a response code with its argument to p, and reports whether it was used.
func (c *Conn) handleCode(s *status, p *pending) bool {
	if s.code == "" {
		return false
	}
	arg := c.r.text(s.arg)
	took := false
	switch s.code {
	case "CAPABILITY":
		c.setCaps(arg)
		took = true
	case "MESSAGELIMIT":
		_, took = p.cmd.(limited)
		if took {
			p.limit = arg.messageLimit()
			c.messageLimit = p.limit.most
		}
	case "HIGHESTMODSEQ":
		_, took = p.cmd.(*Select)
		if took {
			p.cmd.code(c, s.code, arg)
		} else {
			c.noteHighest(arg.modSeq())
		}
	default:
		took = p.cmd.code(c, s.code, arg)
	}
	switch {
	case arg.err == nil:
	case s.code == "MODIFIED" || s.code == "MESSAGELIMIT":
		c.r.lose("argument of %s: %v", s.code, arg.err)
	default:
		c.odd(fmt.Sprintf("[%s %.*s]", s.code, maxOdd, s.arg))
	}
	return took
}

// capabilities reads the names of capabilities up to the end of the line. The result has the valid
// ones in their own order and letter case, each followed by a space. It is valid until the next value
// is read.
func (r *reader) capabilities() []byte {
	const setEntrySize = 64
	list := r.scratch[:0]
	r.spaces()
	for r.peek() > ' ' {
		start := len(list)
		list = r.take(list, func(c byte) bool { return c > ' ' })
		name := list[start:]
		if !r.reserve(len(name) + setEntrySize) {
			r.syntax("too many capabilities")
		}
		if slices.ContainsFunc(name, func(c byte) bool { return c < utf8.RuneSelf && !isAtom(c) }) {
			list = list[:start]
		} else {
			list = append(list, ' ')
		}
		r.spaces()
	}
	r.scratch = list
	return list
}

// setCaps reads the server's new capabilities. A list without the protocol's version (RFC 9051
// §7.2.2) replaces no known one: it is another response under a wrong name.
func (c *Conn) setCaps(r *reader) {
	list := r.capabilities()
	if r.err != nil {
		return
	}
	parsed := c.dialer.capSets.parse(list)
	if c.capsKnown && !parsed.set.Has(imap.CapIMAP4rev1) && !parsed.set.Has(imap.CapIMAP4rev2) {
		return
	}
	c.caps = parsed.set
	c.capsAsSent = parsed.asSent
	c.capsKnown = true
	c.setMessageLimit()
}

func (c *Conn) enable(name string) {
	switch name {
	case "UTF8=ACCEPT", "IMAP4REV2":
		c.utf8 = true
	case "QRESYNC":
		c.qresync = true
	}
}

// tag returns the next tag.
func (c *Conn) tag() string {
	c.tags++
	return "s" + strconv.FormatUint(c.tags, 10)
}

// isTag reports whether s has the form of this client's tags.
func isTag(s string) bool {
	number, ok := strings.CutPrefix(s, "s")
	_, err := strconv.ParseUint(number, 10, 64)
	return ok && err == nil
}
