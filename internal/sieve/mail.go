package sieve

import (
	"io"
	"time"
)

// A Mail is the input of a run.
type Mail struct {
	// Header has the fields that tests see, with those that the delivery adds. The blank line
	// may be missing.
	Header []byte
	// Text is the whole message, of Size bytes. Only tests of the body and of MIME parts read it.
	Text io.ReaderAt
	Size int64

	From string // the envelope's sender; "" for a bounce
	To   string // the envelope's recipient, with its detail
	User string // the name of the account

	// Delimiter has the characters that separate user and detail in an address (RFC 5233).
	Delimiter string
	// Hostname is the name of this node, for the items "host" and "domain" of RFC 5183.
	Hostname string
	// Now is the time of the delivery. Its location is the local time zone (RFC 5260 §4.1).
	Now time.Time

	Host Host
	// BeforeLargeRead is called before the run reads more than 128 KiB of the mail, which can take many times as much
	// memory. It may wait, and its error ends the run. It may be nil.
	BeforeLargeRead func() error
	// Main has the source and the name of the script that is run, for the origins of its actions.
	Main Origin
}

// A Host answers the questions of a script about the account. An error ends the run, and Run
// returns it unchanged.
type Host interface {
	// MailboxExists reports whether the user can file into this mailbox (RFC 5490 §3.1).
	MailboxExists(name string) (bool, error)
	// HasSpecialUse reports whether the mailbox has this attribute, such as `\Junk`, in any
	// letter case. If mailbox is "", any of the user's own mailboxes may have it (RFC 8579 §3).
	HasSpecialUse(mailbox, use string) (bool, error)
	// Seen reports whether the key of a Seen was recorded and has not expired.
	Seen(key string) (bool, error)
	// Script returns a script for include, or nil if there is none (RFC 6609). An *Error of
	// Compile counts as a fault of the including script.
	Script(name string, global bool) (*Script, error)
}
