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

// A logHeader has the fields of the header of dovecot.index.log that the import needs.
type logHeader struct {
	size        int
	number      uint32
	previous    uint32 // the number of the log before this one
	previousEnd uint32 // the length of that log
}

func parseLogHeader(b []byte) (logHeader, error) {
	const minSize = 36
	if len(b) < minSize {
		return logHeader{}, errFormat
	}
	majorVersion, littleEndian := b[0], b[32]&1 != 0
	if majorVersion != 1 || !littleEndian {
		return logHeader{}, errFormat
	}
	return logHeader{
		size:        shortAt(b, 2),
		number:      binary.LittleEndian.Uint32(b[8:]),
		previous:    binary.LittleEndian.Uint32(b[12:]),
		previousEnd: binary.LittleEndian.Uint32(b[16:]),
	}, nil
}

// changeHead is the size of the header of a change: its size and its type.
const changeHead = 8

// readLog reads dovecot.index.log: a header, and then changes, each with its size and type. It
// applies the changes that are not yet in x, and ignores logs that are older than dovecot.index.
func (x *dovecotIndex) readLog(r io.Reader) error {
	b, err := readAllIndex(r)
	if err != nil {
		return err
	}
	h, err := parseLogHeader(b)
	if err != nil {
		return err
	}
	at := h.size
	switch {
	case h.number == x.log:
		at = int(min(x.next, maxDovecotIndex))
	case h.number < x.log:
		return nil
	case h.previous != x.log || h.previousEnd > x.next:
		return errors.New("an earlier part of the log is missing")
	}
	for at+changeHead <= len(b) {
		size := dovecotSize(b[at:])
		if size < changeHead || size > len(b)-at {
			break // Dovecot was still writing this change
		}
		kind := binary.LittleEndian.Uint32(b[at+4:]) & dovecotTypes
		x.apply(kind, b[at+changeHead:at+size])
		at += size
	}
	x.log = h.number
	x.next = uint32(at)
	x.current = true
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
		length := shortAt(b, 2)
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
