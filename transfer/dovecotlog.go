package transfer

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/emersion/go-imap/v2"
)

// Types of changes in dovecot.index.log. The upper bits of a type have another meaning.
const (
	dovecotTypes         = 0x0fffffff
	dovecotKeywordUpdate = 0x400
	dovecotKeywordReset  = 0x800
)

// readLog reads dovecot.index.log: a header, and then changes, each with its size and type. It
// applies the changes that are not yet in x, and ignores logs that are older than dovecot.index.
func (x *dovecotIndex) readLog(r io.Reader) error {
	b, err := readAllIndex(r)
	if err != nil {
		return err
	}
	if len(b) < 36 || b[0] != 1 || b[32]&1 == 0 {
		return errFormat
	}
	head := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	number, previous, previousEnd := head(8), head(12), head(16)
	at := int(binary.LittleEndian.Uint16(b[2:]))
	switch {
	case number == x.log:
		at = int(min(x.next, maxDovecotIndex))
	case number < x.log:
		return nil
	case previous != x.log || previousEnd > x.next:
		return errors.New("an earlier part of the log is missing")
	}
	for at+8 <= len(b) {
		size := dovecotSize(b[at:])
		if size < 8 || size > len(b)-at {
			break // Dovecot was still writing this change
		}
		x.apply(binary.LittleEndian.Uint32(b[at+4:])&dovecotTypes, b[at+8:at+size])
		at += size
	}
	x.log, x.next, x.current = number, uint32(at), true
	return nil
}

// dovecotSize decodes the size of a change: 7 bits in each byte, the highest first, in units of 4
// bytes. It returns 0 if Dovecot has not yet finished the change.
func dovecotSize(b []byte) int {
	if b[0]&b[1]&b[2]&b[3]&0x80 == 0 {
		return 0
	}
	return (int(b[0]&0x7f)<<21 | int(b[1]&0x7f)<<14 | int(b[2]&0x7f)<<7 | int(b[3]&0x7f)) << 2
}

// apply applies one change. A change of a keyword has the kind of change, the length of the
// keyword, its name, and pairs of the first and last UID.
func (x *dovecotIndex) apply(kind uint32, b []byte) {
	change := x.remove
	var word imap.Flag
	switch kind {
	case dovecotKeywordReset:
	case dovecotKeywordUpdate:
		if len(b) < 4 {
			return
		}
		if b[0] == 0 {
			change = x.add
		}
		length := int(binary.LittleEndian.Uint16(b[2:]))
		ranges := (4 + length + 3) &^ 3
		if length == 0 || ranges > len(b) {
			return
		}
		word, b = imap.Flag(b[4:4+length]), b[ranges:]
	default:
		return
	}
	for ; len(b) >= 8; b = b[8:] {
		change(word, imap.UID(binary.LittleEndian.Uint32(b)), imap.UID(binary.LittleEndian.Uint32(b[4:])))
	}
}
