package imapclient

import (
	"context"
	"errors"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/refusal"
	"github.com/starling-mail/starling/mailbox"
)

// Prepare makes a connection ready for use after its login, and runs the optional commands in the
// same write. It sends ID, without which NetEase opens no mailbox, unless Dovecot has got the
// client's name before the login. Afterwards Namespaces or Delimiter has the server's answer.
//
// The server must answer NAMESPACE or LIST. If a user has no access, Exchange accepts the login, but
// answers BAD to every later command. Such a login does not prove that the password is right.
func (c *Conn) Prepare(ctx context.Context, optional ...Command) error {
	var cmds []Command
	if c.caps.Has(imap.CapID) && !(c.sentName && c.IsDovecot()) {
		cmds = append(cmds, &ID{Fields: [][2]string{{"name", "Starling"}}})
	}
	cmds = append(cmds, optional...)
	answered := false
	if c.caps.Has(imap.CapNamespace) {
		var spaces Namespace
		if err := IgnoreRefusal(c.Do(ctx, append(cmds, &spaces)...)); err != nil || len(c.namespaces.Personal) > 0 {
			return err
		}
		if Transient(spaces.Err) {
			return spaces.Err
		}
		answered, cmds = spaces.Err == nil, nil
	}
	root := List{Patterns: []string{""}} // a request for the delimiter (RFC 9051 §6.3.9)
	if err := IgnoreRefusal(c.Do(ctx, append(cmds, &root)...)); err != nil || c.listedRoot {
		return err
	}
	if Transient(root.Err) {
		return root.Err
	}
	inbox := List{Patterns: []string{mailbox.Inbox}}
	if err := IgnoreRefusal(c.Do(ctx, &inbox)); err != nil || answered || inbox.Err == nil {
		return err
	}
	return root.Err
}

// ListAll runs a List of all mailboxes, and the LSUB subscribed unless it is nil. The result always
// has INBOX (RFC 9051 §5.1), which some servers do not list. If the server does not know LSUB, all
// mailboxes count as subscribed.
func (c *Conn) ListAll(ctx context.Context, all, subscribed *List) error {
	cmds := []Command{all}
	if subscribed != nil {
		cmds = append(cmds, subscribed)
	}
	err := c.Do(ctx, cmds...)
	if e, ok := errors.AsType[*StatusError](err); err != nil && (!ok || all.Err != nil || !refusesSyntax(e)) {
		return err
	}
	if !slices.ContainsFunc(all.Entries, func(e Entry) bool { return e.Name == mailbox.Inbox && e.Selectable() }) {
		all.Entries = slices.Insert(all.Entries, 0, Entry{Name: mailbox.Inbox})
	}
	if err != nil {
		subscribed.Entries = all.Entries
	}
	return nil
}

// Selectable reports whether the entry is a mailbox, and not only a level of the hierarchy.
func (e Entry) Selectable() bool {
	return !slices.ContainsFunc(e.Attrs, func(a imap.MailboxAttr) bool {
		return strings.EqualFold(string(a), string(imap.MailboxAttrNoSelect)) ||
			strings.EqualFold(string(a), string(imap.MailboxAttrNonExistent))
	})
}

// Transient reports whether the server says that its refusal will not last.
func Transient(err error) bool { return VerdictOf(err).Temporary }

// refusesSyntax reports whether the server has refused the form of a command.
func refusesSyntax(e *StatusError) bool {
	words := unsupported.FindString(e.Text)
	saysUnsupported := words != "" && !e.arguments.Have(words)
	return !Transient(e) && (e.Type == imap.StatusResponseTypeBad || saysUnsupported)
}

var unsupported = regexp.MustCompile(`(?i)not (supported|implemented)|unsupported|mechanism`)

// claimsRev2 reports whether a server announces IMAP4rev2 beside IMAP4rev1, but not the extensions
// that are part of it. Without ENABLE IMAP4rev2 it need not have them, and Exchange does not.
func claimsRev2(caps imap.CapSet) bool {
	announced := func(c imap.Cap) bool {
		_, ok := caps[c]
		return ok
	}
	parts := []imap.Cap{imap.CapESearch, imap.CapListExtended, imap.CapListStatus, imap.CapMove, imap.CapUIDPlus, imap.CapUnselect}
	lacking := slices.ContainsFunc(parts, func(c imap.Cap) bool { return !announced(c) })
	return announced(imap.CapIMAP4rev1) && announced(imap.CapIMAP4rev2) && lacking
}

// retriesBasic reports whether a refused command is sent again without its extensions, and removes
// them. Servers offer extensions that they do not have.
func (c *Conn) retriesBasic(p *pending, e *StatusError) (retries bool) {
	if !refusesSyntax(e) {
		return retriesWithoutSize(p, e) || c.retriesOnce(p, e)
	}
	last := c.isLast(p)
	switch cmd := p.cmd.(type) {
	case *List:
		retries = len(cmd.Return) > 0 || cmd.Status != 0
		if retries {
			cmd.Return, cmd.Status, cmd.Entries = nil, 0, nil
		}
	case *Status:
		const basic = StatusMessages | StatusUIDNext | StatusUIDValidity | StatusUnseen | StatusRecent
		retries = cmd.Items&^basic != 0 && cmd.Items&basic != 0
		if retries {
			cmd.Items &= basic
		}
	case *Select:
		switch {
		case cmd.asksChanges(): // only STATUS follows it
			retries = true
			cmd.basic = true
			cmd.blamesExtension = p.isShort()
		case last && cmd.CondStore:
			retries = true
			cmd.CondStore = false
		}
	case *Search:
		retries = last && !cmd.basic && c.selected.Name != ""
		if retries {
			cmd.basic = true
			cmd.blamesExtension = p.isShort() && imapwire.EveryKey(cmd.Key, isKnownKey)
		}
	}
	return retries
}

// isShort reports whether no server refuses p for its length. A longer command may fit only without its
// extension, so its refusal says nothing about the server.
func (p *pending) isShort() bool { return len(p.arguments) <= maxPlainLine }

// isKnownKey reports whether this package has composed a key. A client's own words may conflict with an extension.
func isKnownKey(key imapwire.SearchKey) bool {
	_, isOther := key.(imapwire.SearchOther)
	return !isOther
}

// isLast reports whether no command has followed p. Later commands run before a second attempt, so they
// must not depend on it or change its result.
func (c *Conn) isLast(p *pending) bool { return p == c.pending[len(c.pending)-1] }

// retriesOnce is retriesBasic for a NO without a reason to one of the commands that open a mailbox. It may
// concern only this mailbox, so the server's next command has its extensions again.
func (c *Conn) retriesOnce(p *pending, e *StatusError) (retries bool) {
	if e.Code != "" || ReasonOf(e) != refusal.Unclear {
		return false
	}
	switch cmd := p.cmd.(type) {
	case *Select:
		retries = cmd.asksChanges() || cmd.CondStore && c.isLast(p)
		cmd.basic = cmd.Since != nil
		cmd.CondStore = false
	case *Search:
		keys, isAnd := cmd.Key.(imapwire.SearchAnd)
		retries = isAnd && len(keys) == 0 && !cmd.basic && c.isLast(p) && c.selected.Name != ""
		cmd.basic = true
	}
	return retries
}

// retriesWithoutSize is retriesBasic for a STATUS that has failed. One unreadable message makes
// Dovecot refuse SIZE, and nothing else.
func retriesWithoutSize(p *pending, e *StatusError) (retries bool) {
	cmd, ok := p.cmd.(*Status)
	verdict := VerdictOf(e)
	explained := verdict.Kind == mailbox.NonExistent || verdict.Kind == mailbox.NoPerm || verdict.Reason == refusal.Throttled
	if !ok || explained || cmd.Items&StatusSize == 0 || cmd.Items == StatusSize {
		return false
	}
	cmd.Items &^= StatusSize
	return true
}

// passwordLogin logs in by AUTHENTICATE PLAIN, or by LOGIN if the server refuses this mechanism
// although it offers it. Servers lock users out after some wrong passwords. So LOGIN does not follow
// a refusal of the password, and the Dialer remembers which command works. Until PLAIN has
// succeeded once, a refusal without a clear reason costs a second attempt.
func (c *Conn) passwordLogin(a Auth) error {
	d := c.dialer
	hasLogin := !c.caps.Has(imap.CapLoginDisabled)
	ascii := utf8.RuneCountInString(a.user+a.password) == len(a.user+a.password)
	onlyLoginWorks := d.plainFails.Load() && !d.plainWorks.Load()
	if ascii && hasLogin && onlyLoginWorks {
		return c.authenticate(a)
	}
	err := c.authenticate(SASLPlain("", a.user, a.password))
	if err == nil {
		d.plainWorks.Store(true)
	}
	e, refused := errors.AsType[*StatusError](err)
	if !refused || e.untagged || !hasLogin || c.bye != nil {
		return err
	}
	// Exchange has the same words for a wrong password and for a mechanism that is switched off.
	vague := e.Code == "" && (ReasonOf(e) == refusal.Unclear || strings.HasPrefix(e.Text, "AUTHENTICATE failed")) && !d.plainWorks.Load()
	if !vague && !refusesSyntax(e) && e.Code != imap.ResponseCodeCannot {
		return err
	}
	second := c.authenticate(a)
	isShort := len(a.user)+len(a.password) <= maxPlainLine/2 // longer ones may fit only without base64
	if second == nil && isShort {
		d.plainFails.Store(true)
	}
	e, refused = errors.AsType[*StatusError](second)
	turnedAway := refused && e.untagged
	if second != nil && c.Err() != nil && !turnedAway {
		return err // the server allows one attempt
	}
	return second
}

// uidValidity reads a UIDVALIDITY, or returns 0 if there is none. Servers send milliseconds or
// negative numbers. These are folded into their lowest 32 bits, as mail programs do.
func (r *reader) uidValidity() (n uint32, folded bool) {
	negative := r.accept('-')
	if !isDigit(r.peek()) {
		r.atom()
	}
	for isDigit(r.peek()) {
		next := uint64(n)*10 + uint64(r.next()-'0')
		n, folded = uint32(next), folded || next > math.MaxUint32
	}
	if negative {
		n = -n
	}
	if folded {
		n = max(n, 1)
	}
	return n, folded || negative
}

// lastingValidity returns the UIDVALIDITY that Select reports for a result of uidValidity.
func lastingValidity(n uint32, _ bool) uint32 { return max(n, 1) }
