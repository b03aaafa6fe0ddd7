package sqlite

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/rules"
)

// An entry is the small data of one message.
type entry struct {
	rules.Message
	created              mailbox.ModSeq
	received, zone, sent int64 // only bundles have sent: message.SortData.Date
}

// A bundle is a row of the table bundles: the entries of consecutive messages (ADR 0067).
//
// An entry in data begins with a mask of the values that differ from the previous entry. The
// differences of these numbers follow, and then the keywords, if the mask has newKeywords.
type bundle struct {
	last  imap.UID
	least mailbox.ModSeq
	data  []byte

	// Only add sets these.
	modseq         mailbox.ModSeq
	some, every    mailbox.SystemFlags
	oldest, newest int64
	numbers        entryNumbers // of the last entry
	keywords       string
}

type entryNumbers [9]int64

const newKeywords = 1 << len(entryNumbers{})

var errBundle = &mailbox.Error{Kind: mailbox.Corrupt, Op: "read flags", Err: errors.New(`a bundle is damaged: run "imapd check-store --repair"`)}

// add appends an entry with a higher UID.
func (b *bundle) add(e *entry) {
	if b.last == 0 {
		b.every, b.oldest, b.newest = e.Flags.System, e.received, e.received
	}
	b.last, b.modseq = e.UID, max(b.modseq, e.ModSeq)
	b.some, b.every = b.some|e.Flags.System, b.every&e.Flags.System
	b.oldest, b.newest = min(b.oldest, e.received), max(b.newest, e.received)

	n := entryNumbers{int64(e.UID), e.Body, e.Size, e.received, e.sent, int64(e.ModSeq), int64(e.created), int64(e.Flags.System), e.zone}
	mask, at := uint16(0), len(b.data)
	data := append(b.data, 0, 0)
	for i := range n {
		if n[i] != b.numbers[i] {
			mask |= 1 << i
			data = binary.AppendVarint(data, n[i]-b.numbers[i])
		}
	}
	if e.Flags.Keywords != b.keywords {
		mask |= newKeywords
		data = append(binary.AppendUvarint(data, uint64(len(e.Flags.Keywords))), e.Flags.Keywords...)
	}
	binary.LittleEndian.PutUint16(data[at:], mask)
	b.data, b.numbers, b.keywords = data, n, e.Flags.Keywords
}

// each calls visit with each entry until it fails. The function may change the entry.
func (b *bundle) each(visit func(*entry) error) error {
	var n entryNumbers
	var e entry
	keywords := ""
	for data := b.data; len(data) >= 2; {
		mask, before := binary.LittleEndian.Uint16(data), n[0]
		data = data[2:]
		for rest := mask % newKeywords; rest != 0; rest &= rest - 1 {
			zigzag, size := binary.Uvarint(data) // Varint is not inlined
			if size <= 0 {
				return errBundle
			}
			n[bits.TrailingZeros16(rest)] += int64(zigzag>>1) ^ -int64(zigzag&1)
			data = data[size:]
		}
		if mask&newKeywords != 0 {
			length, size := binary.Uvarint(data)
			if size <= 0 || length > uint64(len(data)-size) {
				return errBundle
			}
			keywords, data = string(data[size:][:length]), data[size:][length:]
		}
		if n[0] <= before || n[0] > int64(b.last) {
			return errBundle
		}
		e.UID, e.Body, e.Size, e.received, e.sent = imap.UID(n[0]), n[1], n[2], n[3], n[4]
		e.ModSeq, e.created = max(mailbox.ModSeq(n[5]), b.least), mailbox.ModSeq(n[6])
		e.Flags, e.zone = mailbox.Flags{System: mailbox.SystemFlags(n[7]), Keywords: keywords}, n[8]
		if err := visit(&e); err != nil {
			return err
		}
	}
	if n[0] != int64(b.last) {
		return errBundle
	}
	return nil
}
