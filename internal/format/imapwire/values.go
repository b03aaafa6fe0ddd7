package imapwire

import (
	"time"

	"github.com/emersion/go-imap/v2"
)

// These methods read one value each, for programs with commands of their own. After an error, only
// Discard and Command may be called.

func result[T any](d *Decoder, value T) (T, error) { return value, d.err }

// SP reads the space between two arguments.
func (d *Decoder) SP() error {
	d.sp()
	return d.err
}

// Atom reads an atom.
func (d *Decoder) Atom() (string, error) { return result(d, d.atom()) }

// AString reads an atom, a quoted string or a literal.
func (d *Decoder) AString() (string, error) { return result(d, d.astring()) }

// String reads a quoted string or a literal.
func (d *Decoder) String() (string, error) { return result(d, d.string()) }

// NString reads a string or NIL; for NIL, ok is false.
func (d *Decoder) NString() (s string, ok bool, err error) {
	s, ok = d.nstring()
	return s, ok && d.err == nil, d.err
}

// Mailbox reads a mailbox name and returns it in UTF-8, as [DecodeMailbox] does.
func (d *Decoder) Mailbox() (string, error) { return result(d, d.mailbox()) }

// ListMailbox reads a mailbox pattern of LIST or LSUB, with the wildcards "%" and "*".
func (d *Decoder) ListMailbox() (string, error) { return result(d, d.mailbox()) }

// Flag reads a flag. System flags are returned in the spelling of RFC 9051 §2.3.2.
func (d *Decoder) Flag() (imap.Flag, error) { return result(d, d.flag()) }

// FlagList reads a list of flags in parentheses, which may be empty.
func (d *Decoder) FlagList() ([]imap.Flag, error) { return result(d, d.flagList()) }

// Date reads a date without time. The result is midnight UTC.
func (d *Decoder) Date() (time.Time, error) { return result(d, d.date()) }

// DateTime reads a quoted date with time and zone.
func (d *Decoder) DateTime() (time.Time, error) { return result(d, d.dateTime()) }

// Number64 reads a number from 0 to 2^63-1.
func (d *Decoder) Number64() (int64, error) { return result(d, d.number64()) }

// Number reads a number from 0 to 2^32-1.
func (d *Decoder) Number() (uint32, error) { return result(d, d.number()) }

// NZNumber reads a number from 1 to 2^32-1.
func (d *Decoder) NZNumber() (uint32, error) { return result(d, d.nzNumber()) }

// ModSeq reads a mod-sequence from 1 to 2^63-1; if zero is set, 0 is valid too.
func (d *Decoder) ModSeq(zero bool) (uint64, error) { return result(d, d.modSeq(zero)) }

// NumSet reads a set of UIDs or sequence numbers, in normal form, or "$".
func (d *Decoder) NumSet(uid bool) (imap.NumSet, error) { return result(d, d.numSet(uid)) }

// SeqSet reads a set of sequence numbers; "$" is not valid.
func (d *Decoder) SeqSet() (imap.SeqSet, error) { return result(d, d.seqSet()) }

// UIDSet reads a set of UIDs; "$" is not valid.
func (d *Decoder) UIDSet() (imap.UIDSet, error) { return result(d, d.uidSet()) }
