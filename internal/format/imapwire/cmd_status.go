package imapwire

import "github.com/emersion/go-imap/v2"

// A Status has the arguments of STATUS (RFC 9051 §6.3.11).
type Status struct {
	Mailbox string
	Items   imap.StatusOptions
	// MailboxID is set if MAILBOXID was requested (RFC 8474 §4.3).
	MailboxID bool
}

// Status reads the arguments of STATUS.
func (d *Decoder) Status() (Status, error) {
	s := Status{Mailbox: d.spMailbox()}
	d.sp()
	d.statusItems(&s.Items, &s.MailboxID)
	return s, d.End()
}

// statusItems reads a list of status items, in STATUS or in LIST RETURN. It sets mailboxID if
// MAILBOXID is among them, which imap.StatusOptions lacks.
func (d *Decoder) statusItems(o *imap.StatusOptions, mailboxID *bool) {
	d.list(false, func() {
		switch d.keyword() {
		case "MESSAGES":
			o.NumMessages = true
		case "RECENT": // RFC 3501 only
			o.NumRecent = true
		case "UIDNEXT":
			o.UIDNext = true
		case "UIDVALIDITY":
			o.UIDValidity = true
		case "UNSEEN":
			o.NumUnseen = true
		case "DELETED":
			o.NumDeleted = true
		case "SIZE": // RFC 8438
			o.Size = true
		case "HIGHESTMODSEQ": // RFC 7162 §3.1.7
			o.HighestModSeq = true
		case "APPENDLIMIT": // RFC 7889
			o.AppendLimit = true
		case "DELETED-STORAGE": // RFC 9208 §4.1.4
			o.DeletedStorage = true
		case "MAILBOXID": // RFC 8474 §4.3
			*mailboxID = true
		default:
			d.syntax("unknown status item")
		}
	})
}
