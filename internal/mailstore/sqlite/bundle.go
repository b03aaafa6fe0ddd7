package sqlite

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A bundleEntry is the small data of one message.
type bundleEntry struct {
	semantics.Message
	created  mailbox.ModSeq // at which the message was added to the mailbox
	received int64          // INTERNALDATE, in Unix seconds
	zone     int64          // of INTERNALDATE, in seconds east of UTC
	sent     int64          // message.SortData.Date in Unix seconds; only bundles have it
}

// A bundle is a row of the table bundles: the entries of consecutive messages
// (docs/internals/design/sqlite.md#bundles).
//
// In data, each entry is stored as its difference from the previous one:
//
//	mask      2 bytes, little-endian: a bit for each number that differs, and keywordsBit
//	numbers   for each of these bits, the difference as a signed varint
//	keywords  only with keywordsBit: their length as an unsigned varint, and their text
type bundle struct {
	last imap.UID // of the last entry
	data []byte
	// Lower ModSeqs in data count as minModSeq (column least). So all messages of a mailbox can get
	// a new ModSeq without a change of data.
	minModSeq mailbox.ModSeq

	// Only add sets the remaining fields. Queries skip bundles by this summary of their entries:
	maxModSeq      mailbox.ModSeq      // column modseq
	anyFlags       mailbox.SystemFlags // that at least one entry has (column some)
	allFlags       mailbox.SystemFlags // that each entry has (column every)
	oldest, newest int64               // bundleEntry.received

	// The last entry, from which the next one differs.
	numbers  entryNumbers
	keywords string
}

// The numbers of an entry, in the order in which they are stored. Each has this bit in the mask.
const (
	numberUID = iota
	numberBody
	numberSize
	numberReceived
	numberSent
	numberModSeq
	numberCreated
	numberFlags
	numberZone
	numberCount
)

type entryNumbers [numberCount]int64

// The mask of an entry.
const (
	maskSize    = 2                  // bytes
	numberBits  = 1<<numberCount - 1 // the bits of all numbers
	keywordsBit = 1 << numberCount   // the keywords differ from those of the previous entry
)

var errBundle = &mailbox.Error{
	Kind: mailbox.Corrupt,
	Op:   "read flags",
	Err:  errors.New(`a bundle is damaged: run "imapd check-store --repair"`),
}

// numbers returns the numbers of an entry.
func (e *bundleEntry) numbers() entryNumbers {
	return entryNumbers{
		numberUID:      int64(e.UID),
		numberBody:     e.Body,
		numberSize:     e.Size,
		numberReceived: e.received,
		numberSent:     e.sent,
		numberModSeq:   int64(e.ModSeq),
		numberCreated:  int64(e.created),
		numberFlags:    int64(e.Flags.System),
		numberZone:     e.zone,
	}
}

// setNumbers is the reverse of numbers.
func (e *bundleEntry) setNumbers(n *entryNumbers) {
	e.UID = imap.UID(n[numberUID])
	e.Body = n[numberBody]
	e.Size = n[numberSize]
	e.received = n[numberReceived]
	e.sent = n[numberSent]
	e.ModSeq = mailbox.ModSeq(n[numberModSeq])
	e.created = mailbox.ModSeq(n[numberCreated])
	e.Flags.System = mailbox.SystemFlags(n[numberFlags])
	e.zone = n[numberZone]
}

// add appends an entry with a higher UID. It cannot extend a bundle from the database, which lacks
// the summary and the last entry: copy its entries to an empty bundle instead.
func (b *bundle) add(e *bundleEntry) {
	b.summarize(e)

	maskAt := len(b.data)
	data := append(b.data, make([]byte, maskSize)...)
	mask := uint16(0)
	numbers := e.numbers()
	for i := range numbers {
		difference := numbers[i] - b.numbers[i]
		if difference != 0 {
			mask |= 1 << i
			data = binary.AppendVarint(data, difference)
		}
	}
	keywords := e.Flags.Keywords
	if keywords != b.keywords {
		mask |= keywordsBit
		data = binary.AppendUvarint(data, uint64(len(keywords)))
		data = append(data, keywords...)
	}
	binary.LittleEndian.PutUint16(data[maskAt:], mask)

	b.data = data
	b.numbers = numbers
	b.keywords = keywords
}

// summarize includes a further entry in the summary.
func (b *bundle) summarize(e *bundleEntry) {
	if b.last == 0 { // the first entry
		b.allFlags = e.Flags.System
		b.oldest = e.received
		b.newest = e.received
	}
	b.last = e.UID
	b.maxModSeq = max(b.maxModSeq, e.ModSeq)
	b.anyFlags |= e.Flags.System
	b.allFlags &= e.Flags.System
	b.oldest = min(b.oldest, e.received)
	b.newest = max(b.newest, e.received)
}

// each calls visit with each entry, up to the first error. visit may change the entry, but must not
// keep it. If data is damaged, each returns errBundle after the entries that it could read.
func (b *bundle) each(visit func(*bundleEntry) error) error {
	var numbers entryNumbers
	var keywords string
	var e bundleEntry
	data := b.data
	for len(data) >= maskSize {
		mask := binary.LittleEndian.Uint16(data)
		data = data[maskSize:]

		previousUID := numbers[numberUID]
		for unread := mask & numberBits; unread != 0; unread &= unread - 1 { // lowest bit first
			zigzag, size := binary.Uvarint(data) // faster than Varint, which is not inlined
			if size <= 0 {
				return errBundle
			}
			data = data[size:]
			numbers[bits.TrailingZeros16(unread)] += unzigzag(zigzag)
		}
		uid := numbers[numberUID]
		if uid <= previousUID || uid > int64(b.last) {
			return errBundle
		}

		if mask&keywordsBit != 0 {
			length, size := binary.Uvarint(data)
			if size <= 0 || length > uint64(len(data)-size) {
				return errBundle
			}
			data = data[size:]
			keywords = string(data[:length])
			data = data[length:]
		}

		e.setNumbers(&numbers)
		e.ModSeq = max(e.ModSeq, b.minModSeq)
		e.Flags.Keywords = keywords
		if err := visit(&e); err != nil {
			return err
		}
	}
	if numbers[numberUID] != int64(b.last) {
		return errBundle
	}
	return nil
}

// unzigzag returns the signed number that binary.AppendVarint has stored as this unsigned one.
func unzigzag(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }
