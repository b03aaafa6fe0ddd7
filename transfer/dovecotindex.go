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

// readState reads dovecot.index: a header, extensions with names, and a record for each message.
// The extension "keywords" has the names of the keywords, and says which bytes of a record are the
// bits of its keywords.
func (x *dovecotIndex) readState(r io.Reader) error {
	b, err := readAllIndex(r)
	if err != nil {
		return err
	}
	if len(b) < dovecotHead || b[0] != 7 || b[12]&1 == 0 {
		return errFormat
	}
	number := func(at int) int { return int(min(binary.LittleEndian.Uint32(b[at:]), maxDovecotIndex)) }
	short := func(at int) int { return int(binary.LittleEndian.Uint16(b[at:])) }
	aligned := func(n int) int { return (n + 7) &^ 7 }
	records, size, count := number(4), number(8), number(32)
	if records > len(b) || size < 4 || count > (len(b)-records)/size {
		return errFormat
	}
	x.validity, x.log, x.next = binary.LittleEndian.Uint32(b[24:]), binary.LittleEndian.Uint32(b[60:]), binary.LittleEndian.Uint32(b[68:])
	for at := aligned(short(2)); at+dovecotExtension <= records; {
		name := at + dovecotExtension
		data := aligned(name + short(at+14))
		end := data + number(at)
		if end > records {
			return errFormat
		}
		if string(b[name:name+short(at+14)]) != "keywords" {
			at = aligned(end)
			continue
		}
		words, err := dovecotWords(b[data:end])
		from, to := short(at+8), short(at+8)+short(at+10)
		if err != nil || to > size {
			return errFormat
		}
		for record := range slices.Chunk(b[records:records+count*size], size) {
			uid := imap.UID(binary.LittleEndian.Uint32(record))
			for i, word := range words {
				if at := from + i/8; at < to && record[at]>>(i%8)&1 != 0 {
					x.add(word, uid, uid)
				}
			}
		}
		return nil
	}
	return nil
}

// dovecotWords reads the names of keywords: their number, then 8 bytes for each with the position
// of its name, then the names, which end in a zero byte.
func dovecotWords(b []byte) ([]imap.Flag, error) {
	if len(b) < 4 {
		return nil, nil // no keyword yet
	}
	count := int(min(binary.LittleEndian.Uint32(b), maxDovecotIndex))
	if count > (len(b)-4)/8 {
		return nil, errFormat
	}
	words, names := make([]imap.Flag, count), b[4+8*count:]
	for i := range words {
		at := int(min(binary.LittleEndian.Uint32(b[8+8*i:]), maxDovecotIndex))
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
