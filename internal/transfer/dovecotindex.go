package transfer

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/emersion/go-imap/v2"
)

// A dovecotIndex has the keywords of messages from Dovecot's files dovecot.index and
// dovecot.index.log. The first file has the state at some time, and the second one all changes
// since then. In a Maildir, these files are the only place for keywords beyond the 26 that have
// letters.
type dovecotIndex struct {
	uids     []imap.UID    // of all messages in the Maildir, ascending
	keywords [][]imap.Flag // of the message at the same position in uids
	validity uint32        // of the folder; 0: unknown
	log      uint32        // number of the log from which the latest change was read; 0: none
	next     uint32        // position after this change
	current  bool          // all changes were read
}

func newDovecotIndex(uids []imap.UID) *dovecotIndex {
	return &dovecotIndex{uids: uids, keywords: make([][]imap.Flag, len(uids))}
}

// maxDovecotIndex is the size of the largest index file that is read, in bytes. An index of one
// million messages has about 40 MB.
const maxDovecotIndex = 1 << 30

var errFormat = errors.New("unknown format")

// readAllIndex reads a whole index file.
func readAllIndex(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxDovecotIndex+1))
	if err == nil && len(b) > maxDovecotIndex {
		err = errors.New("too large")
	}
	return b, err
}

// at returns the message with this UID, or the next one, as a position in uids.
func (x *dovecotIndex) at(uid imap.UID) int {
	i, _ := slices.BinarySearch(x.uids, uid)
	return i
}

// add adds a keyword to all messages from first to last.
func (x *dovecotIndex) add(word imap.Flag, first, last imap.UID) {
	for i := x.at(first); i < len(x.uids) && x.uids[i] <= last; i++ {
		if !slices.Contains(x.keywords[i], word) {
			x.keywords[i] = append(x.keywords[i], word)
		}
	}
}

// remove removes a keyword from all messages from first to last. If word is empty, it removes all
// keywords.
func (x *dovecotIndex) remove(word imap.Flag, first, last imap.UID) {
	for i := x.at(first); i < len(x.uids) && x.uids[i] <= last; i++ {
		x.keywords[i] = slices.DeleteFunc(x.keywords[i], func(w imap.Flag) bool { return word == "" || w == word })
	}
}

// Sizes in the format of dovecot.index. All numbers are little-endian, except on rare machines.
const (
	dovecotHead      = 120 // smallest header
	dovecotExtension = 16  // header of an extension, without its name
)

// sizeAt reads a size or a position of 32 bits. It caps the value, so that sums fit into an int.
func sizeAt(b []byte, at int) int {
	return int(min(binary.LittleEndian.Uint32(b[at:]), maxDovecotIndex))
}

// shortAt reads a number of 16 bits.
func shortAt(b []byte, at int) int { return int(binary.LittleEndian.Uint16(b[at:])) }

// aligned rounds a position up to a multiple of 8.
func aligned(n int) int { return (n + 7) &^ 7 }

// An indexHeader has the fields of the header of dovecot.index that the import needs.
type indexHeader struct {
	extensionsAt int
	recordsAt    int
	recordSize   int
	records      int
	validity     uint32
	log          uint32 // the number of the log whose changes the index contains
	logEnd       uint32 // the position in that log after the last of them
}

// parseIndexHeader reads the header of a whole index, and checks that its records fit.
func parseIndexHeader(b []byte) (indexHeader, error) {
	if len(b) < dovecotHead {
		return indexHeader{}, errFormat
	}
	majorVersion, littleEndian := b[0], b[12]&1 != 0
	if majorVersion != 7 || !littleEndian {
		return indexHeader{}, errFormat
	}
	h := indexHeader{
		extensionsAt: aligned(shortAt(b, 2)),
		recordsAt:    sizeAt(b, 4),
		recordSize:   sizeAt(b, 8),
		validity:     binary.LittleEndian.Uint32(b[24:]),
		records:      sizeAt(b, 32),
		log:          binary.LittleEndian.Uint32(b[60:]),
		logEnd:       binary.LittleEndian.Uint32(b[68:]),
	}
	const uidSize = 4 // each record begins with its UID
	if h.recordsAt > len(b) || h.recordSize < uidSize || h.records > (len(b)-h.recordsAt)/h.recordSize {
		return indexHeader{}, errFormat
	}
	return h, nil
}

// An indexExtension has data of its own, and some bytes in each record.
type indexExtension struct {
	data                 []byte
	recordFrom, recordTo int
}

// findExtension returns the extension with this name, or an empty one if the index has none.
func (h indexHeader) findExtension(b []byte, name string) (indexExtension, error) {
	at := h.extensionsAt
	for at+dovecotExtension <= h.recordsAt {
		dataSize := sizeAt(b, at)
		recordFrom := shortAt(b, at+8)
		recordTo := recordFrom + shortAt(b, at+10)
		nameAt := at + dovecotExtension
		nameEnd := nameAt + shortAt(b, at+14)
		dataAt := aligned(nameEnd)
		end := dataAt + dataSize
		if end > h.recordsAt {
			return indexExtension{}, errFormat
		}
		if string(b[nameAt:nameEnd]) == name {
			return indexExtension{data: b[dataAt:end], recordFrom: recordFrom, recordTo: recordTo}, nil
		}
		at = aligned(end)
	}
	return indexExtension{}, nil
}

// readState reads dovecot.index: a header, extensions with names, and a record for each message.
// The extension "keywords" has the names of the keywords, and says which bytes of a record are the
// bits of its keywords.
func (x *dovecotIndex) readState(r io.Reader) error {
	b, err := readAllIndex(r)
	if err != nil {
		return err
	}
	h, err := parseIndexHeader(b)
	if err != nil {
		return err
	}
	x.validity = h.validity
	x.log = h.log
	x.next = h.logEnd

	keywords, err := h.findExtension(b, "keywords")
	if err != nil {
		return err
	}
	words, err := dovecotWords(keywords.data)
	if err != nil || keywords.recordTo > h.recordSize {
		return errFormat
	}
	records := b[h.recordsAt:][:h.records*h.recordSize]
	for record := range slices.Chunk(records, h.recordSize) {
		uid := imap.UID(binary.LittleEndian.Uint32(record))
		bits := record[keywords.recordFrom:keywords.recordTo]
		for i, word := range words {
			if i/8 < len(bits) && bits[i/8]>>(i%8)&1 != 0 {
				x.add(word, uid, uid)
			}
		}
	}
	return nil
}

// dovecotWords reads the names of keywords: their number, then 8 bytes for each with the position
// of its name, then the names, which end in a zero byte.
func dovecotWords(b []byte) ([]imap.Flag, error) {
	const (
		countSize  = 4
		entrySize  = 8
		positionAt = 4 // within an entry
	)
	if len(b) < countSize {
		return nil, nil // no keyword yet
	}
	count := sizeAt(b, 0)
	if count > (len(b)-countSize)/entrySize {
		return nil, errFormat
	}
	words := make([]imap.Flag, count)
	entries := b[countSize:]
	names := entries[count*entrySize:]
	for i := range words {
		at := sizeAt(entries, i*entrySize+positionAt)
		if at > len(names) {
			return nil, errFormat
		}
		end := slices.Index(names[at:], 0)
		if end < 0 {
			return nil, errFormat
		}
		words[i] = imap.Flag(names[at : at+end])
	}
	return words, nil
}
