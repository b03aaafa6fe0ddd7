package imapwire

import (
	"github.com/emersion/go-imap/v2"
)

// OneMailbox reads the argument of a command whose only argument is a mailbox name, such as DELETE
// or GETQUOTAROOT.
func (d *Decoder) OneMailbox() (string, error) {
	name := d.spMailbox()
	return name, d.End()
}

// Rename reads the arguments of RENAME (RFC 9051 §6.3.6).
func (d *Decoder) Rename() (from, to string, err error) {
	from, to = d.spMailbox(), d.spMailbox()
	return from, to, d.End()
}

// A Create has the arguments of CREATE (RFC 9051 §6.3.4).
type Create struct {
	Mailbox    string
	SpecialUse []imap.MailboxAttr // CREATE-SPECIAL-USE (RFC 6154 §3)
}

// Create reads the arguments of CREATE.
func (d *Decoder) Create() (Create, error) {
	c := Create{Mailbox: d.spMailbox()}
	if d.more() {
		d.list(false, func() {
			if !d.word("USE") || c.SpecialUse != nil {
				d.syntax("unknown CREATE parameter")
			}
			d.sp()
			c.SpecialUse = []imap.MailboxAttr{}
			d.list(true, func() {
				d.needRoom(len(c.SpecialUse), maxUseAttrs, "special-use attributes")
				c.SpecialUse = append(c.SpecialUse, d.useAttr())
			})
		})
	}
	return c, d.End()
}

// maxUseAttrs limits a list of special uses; eight exist.
const maxUseAttrs = 32

// useAttr reads a special use. Known special uses are returned in the spelling of RFC 6154 §2.
// Others are returned unchanged, and the caller answers them with NO [USEATTR].
func (d *Decoder) useAttr() imap.MailboxAttr {
	start := d.pos
	if !d.accept('\\') || len(d.take(isAtomChar)) == 0 {
		d.syntax("expected a special-use attribute")
		return ""
	}
	return spelling(string(d.seg[start:d.pos]), imap.MailboxAttrAll, imap.MailboxAttrArchive, imap.MailboxAttrDrafts,
		imap.MailboxAttrFlagged, imap.MailboxAttrJunk, imap.MailboxAttrSent, imap.MailboxAttrTrash, imap.MailboxAttrImportant)
}
