package imapclient

import (
	"math"

	"github.com/emersion/go-imap/v2"
)

// Create is CREATE (RFC 9051 §6.3.4).
type Create struct {
	Reply
	Mailbox string
	// Use asks for special uses (RFC 6154 §3); the server must have CREATE-SPECIAL-USE.
	Use []imap.MailboxAttr

	MailboxID string // RFC 8474 §4.1
}

func (*Create) name() string { return "CREATE" }

func (c *Create) write(w *writer) {
	w.raw("CREATE ")
	w.mailbox(c.Mailbox)
	if len(c.Use) > 0 {
		w.raw(" (USE ")
		w.atoms(c.Use)
		w.raw(")")
	}
}

func (c *Create) code(_ *Conn, code imap.ResponseCode, arg *reader) bool {
	if code != "MAILBOXID" {
		return false
	}
	c.MailboxID = arg.objectID()
	return true
}

// Delete is DELETE (RFC 9051 §6.3.5).
type Delete struct {
	Reply
	Mailbox string
}

func (*Delete) name() string { return "DELETE" }

func (d *Delete) write(w *writer) {
	w.raw("DELETE ")
	w.mailbox(d.Mailbox)
}

// Rename is RENAME (RFC 9051 §6.3.6).
type Rename struct {
	Reply
	From, To string
}

func (*Rename) name() string { return "RENAME" }

func (n *Rename) write(w *writer) {
	w.raw("RENAME ")
	w.mailbox(n.From)
	w.raw(" ")
	w.mailbox(n.To)
}

// Subscribe is SUBSCRIBE, or UNSUBSCRIBE if Off is set (RFC 9051 §6.3.7, §6.3.8).
type Subscribe struct {
	Reply
	Mailbox string
	Off     bool
}

func (s *Subscribe) name() string {
	if s.Off {
		return "UNSUBSCRIBE"
	}
	return "SUBSCRIBE"
}

func (s *Subscribe) write(w *writer) {
	w.raw(s.name())
	w.raw(" ")
	w.mailbox(s.Mailbox)
}

// GetACL is GETACL (RFC 4314 §3.3): the rights of all users on a mailbox. The server must have ACL.
type GetACL struct {
	Reply
	Mailbox string

	Entries []ACLEntry // as many as fit into Limits.Memory
}

// An ACLEntry has the rights of one identifier: a user, "anyone", or the server's name of a group. An
// identifier that begins with "-" loses the rights.
type ACLEntry struct {
	Identifier string
	Rights     string // letters of RFC 4314 or RFC 2086
}

func (*GetACL) name() string { return "GETACL" }

func (a *GetACL) write(w *writer) {
	w.raw("GETACL ")
	w.mailbox(a.Mailbox)
}

func (a *GetACL) data(_ *Conn, kind string, r *reader) bool {
	if kind != "ACL" {
		return false
	}
	r.spaces()
	r.astring() // the mailbox
	for r.spaces(); r.err == nil && r.peek() != '\r' && r.peek() != '\n'; r.spaces() {
		e := ACLEntry{Identifier: string(r.astring())}
		r.spaces()
		e.Rights = string(r.astring())
		if r.reserve(64 + len(e.Identifier) + len(e.Rights)) {
			a.Entries = append(a.Entries, e)
		}
	}
	return true
}

// Quota is GETQUOTAROOT (RFC 9208): the limits that apply to a mailbox.
type Quota struct {
	Reply
	Mailbox string

	Roots []QuotaRoot
}

// A QuotaRoot is a set of limits with the usage that counts against them.
type QuotaRoot struct {
	Name      string
	Resources []Resource
}

// A Resource is one limit of a quota root (RFC 9208): STORAGE in units of 1,024 octets, MESSAGE, or
// MAILBOX.
type Resource struct {
	Name         string // upper case
	Usage, Limit int64
}

func (*Quota) name() string { return "GETQUOTAROOT" }

func (q *Quota) write(w *writer) {
	w.raw("GETQUOTAROOT ")
	w.mailbox(q.Mailbox)
}

func (q *Quota) data(_ *Conn, kind string, r *reader) bool {
	switch kind {
	case "QUOTAROOT": // QUOTA responses repeat the names
		for r.spaces(); r.err == nil && r.peek() != '\r' && r.peek() != '\n'; r.spaces() {
			r.astring()
		}
		return true
	case "QUOTA":
	default:
		return false
	}
	r.spaces()
	root := QuotaRoot{Name: string(r.astring())}
	fits := r.reserve(64 + len(root.Name))
	r.spaces()
	if r.peek() != '(' { // Courier sends no list if there is no limit
		return true
	}
	r.list(func() {
		f := Resource{Name: r.keyword()}
		r.spaces()
		f.Usage = r.figure(math.MaxInt64)
		r.spaces()
		f.Limit = r.figure(math.MaxInt64)
		fits = fits && r.reserve(48+len(f.Name))
		if fits {
			root.Resources = append(root.Resources, f)
		}
	})
	if r.err == nil && fits {
		q.Roots = append(q.Roots, root)
	}
	return true
}
