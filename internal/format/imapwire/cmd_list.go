package imapwire

import "github.com/emersion/go-imap/v2"

// A List has the arguments of LIST (RFC 9051 §6.3.9) or LSUB (RFC 3501 §6.3.9).
type List struct {
	Reference string
	Patterns  []string // at least one
	Options   imap.ListOptions
	// Extended is set if the command had selection options, return options or a list of patterns.
	// Otherwise the command is a LIST of RFC 3501.
	Extended bool
	// Metadata lists the entries of METADATA responses (RFC 9590); nil: none are wanted.
	Metadata []string
	// StatusMailboxID is set if the STATUS responses must contain MAILBOXID (RFC 8474 §4.3).
	StatusMailboxID bool
	// MyRights is set if a MYRIGHTS response must follow each mailbox (RFC 8440).
	MyRights bool
}

// maxPatterns limits the patterns of one LIST.
const maxPatterns = 64

// List reads the arguments of LIST. An unknown option is a *SyntaxError (RFC 5258 §3).
func (d *Decoder) List() (List, error) {
	var l List
	d.sp()
	if d.peek() == '(' {
		l.Extended = true
		d.list(true, func() { d.listSelect(&l.Options) })
		if o := &l.Options; o.SelectRecursiveMatch && !o.SelectSubscribed && !o.SelectSpecialUse {
			d.syntax("RECURSIVEMATCH needs another selection option")
		}
		d.sp()
	}
	l.Reference = d.mailbox()
	d.sp()
	l.Extended = l.Extended || d.peek() == '('
	d.itemOrList(func() {
		d.needRoom(len(l.Patterns), maxPatterns, "patterns")
		l.Patterns = append(l.Patterns, d.mailbox())
	})
	if d.more() {
		l.Extended = true
		d.listReturn(&l)
	}
	return l, d.End()
}

// LSub reads the arguments of LSUB.
func (d *Decoder) LSub() (List, error) {
	l := List{Reference: d.spMailbox(), Patterns: []string{d.spMailbox()}}
	return l, d.End()
}

// listSelect reads one selection option.
func (d *Decoder) listSelect(o *imap.ListOptions) {
	switch d.keyword() {
	case "SUBSCRIBED":
		o.SelectSubscribed = true
	case "REMOTE":
		o.SelectRemote = true
	case "RECURSIVEMATCH":
		o.SelectRecursiveMatch = true
	case "SPECIAL-USE": // RFC 6154 §2
		o.SelectSpecialUse = true
	default:
		d.syntax("unknown LIST selection option")
	}
}

// listReturn reads "RETURN" SP "(" [option *(SP option)] ")".
func (d *Decoder) listReturn(l *List) {
	o := &l.Options
	if !d.word("RETURN") {
		d.syntax("expected RETURN")
	}
	d.sp()
	d.list(true, func() {
		switch d.keyword() {
		case "SUBSCRIBED":
			o.ReturnSubscribed = true
		case "CHILDREN":
			o.ReturnChildren = true
		case "SPECIAL-USE":
			o.ReturnSpecialUse = true
		case "MYRIGHTS":
			l.MyRights = true
		case "STATUS": // RFC 5819
			d.sp()
			o.ReturnStatus = new(imap.StatusOptions)
			d.statusItems(o.ReturnStatus, &l.StatusMailboxID)
		case "METADATA": // RFC 9590
			d.sp()
			d.list(false, func() { d.addEntry(&l.Metadata) })
		default:
			d.syntax("unknown LIST return option")
		}
	})
}
