package imapwire

import (
	"time"

	"github.com/emersion/go-imap/v2"
)

func result[T any](d *Decoder, value T) (T, error) { return value, d.err }

// SP reads the space between two arguments.
func (d *Decoder) SP() error {
	d.sp()
	return d.err
}

// AString reads an atom, a quoted string or a literal.
func (d *Decoder) AString() (string, error) { return result(d, d.astring()) }

// NString reads a string or NIL; for NIL, ok is false.
func (d *Decoder) NString() (s string, ok bool, err error) {
	s, ok = d.nstring()
	return s, ok && d.err == nil, d.err
}

// DateTime reads a quoted date with time and zone.
func (d *Decoder) DateTime() (time.Time, error) { return result(d, d.dateTime()) }

// NumSet reads a set of UIDs or sequence numbers, in normal form, or "$".
func (d *Decoder) NumSet(uid bool) (imap.NumSet, error) { return result(d, d.numSet(uid)) }

// UIDSet reads a set of UIDs; "$" is not valid.
func (d *Decoder) UIDSet() (imap.UIDSet, error) { return result(d, d.uidSet()) }

// String reads a quoted string or a literal.
func (d *Decoder) String() (string, error) { return result(d, d.string()) }

// Mailbox reads a mailbox name and returns it in UTF-8, as [DecodeMailbox] does.
func (d *Decoder) Mailbox() (string, error) { return result(d, d.mailbox()) }

// Idle reports whether the Decoder is between commands and no octet of the next command is in the
// reader's buffer.
func (d *Decoder) Idle() bool {
	return !d.open && (d.r == nil || d.r.Buffered() == 0)
}

// FetchFlags appends FLAGS.
func (e *Encoder) FetchFlags(flags []imap.Flag) {
	e.FetchItem("FLAGS")
	e.Flags(flags)
}

// ESearch appends a whole ESEARCH response for the command with this tag (RFC 9051 §7.3.4, RFC 4731
// §3.1). o selects the results. MIN, MAX and ALL are left out if nothing matched, that is if d.Min,
// d.Max or d.All is zero. d.ModSeq is left out if it is 0.
func (e *Encoder) ESearch(tag string, uid bool, o *imap.SearchOptions, d *imap.SearchData) {
	e.ESearchRelevancy(tag, uid, o, d, nil)
}
