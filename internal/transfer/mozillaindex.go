package transfer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/emersion/go-imap/v2"
)

// A mozillaIndex is Thunderbird's index of an mbox file. Changes of flags and deletions may be only
// in the index until Thunderbird compacts the folder. A nil index is empty.
type mozillaIndex struct {
	messages map[int64][]imap.Flag // flags by the position of the From line
	deleted  bool                  // the file still contains deleted messages, which are not in the index
	found    int
}

// Scopes of rows in an index.
const (
	mozillaFolder   = "ns:msg:db:row:scope:dbfolderinfo:all"
	mozillaMessages = "ns:msg:db:row:scope:msgs:all"
)

// mozillaIndexName ends the names of Thunderbird's index files.
const mozillaIndexName = ".msf"

// maxMozillaIndex is the size of the largest index that is read, in bytes. An index of one million
// messages has about 500 MB.
const maxMozillaIndex = 1 << 30

// readMozillaIndex reads the index of an mbox file. It returns nil if there is no index. The index
// contains the size of its mbox file. If this is not the given size, the index is out of date, and
// readMozillaIndex returns a Doubt. Thunderbird does not use such an index either.
func (root sourceRoot) readMozillaIndex(path string, size int64) (*mozillaIndex, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || size == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if info.Size() > maxMozillaIndex {
		return nil, &Doubt{filepath.Base(path) + " is too large, so flags are unknown: compact the folder in Thunderbird first"}
	}
	text, err := root.readFile(path)
	if err != nil {
		return nil, err
	}
	about := readMork(text, mozillaFolder)["1"]
	if was, err := strconv.ParseInt(about["folderSize"], 16, 64); err != nil || was != size {
		return nil, &Doubt{filepath.Base(path) + " is out of date: flags and deletions may be missing; " +
			"repair and compact the folder in Thunderbird first"}
	}
	index := &mozillaIndex{messages: make(map[int64][]imap.Flag)}
	expunged, err := strconv.ParseInt(about["expungedBytes"], 16, 64)
	index.deleted = err == nil && expunged > 0
	for _, row := range readMork(text, mozillaMessages) {
		from, err := strconv.ParseInt(row["storeToken"], 10, 64)
		if err != nil {
			continue // a deleted message
		}
		bits, _ := strconv.ParseUint(row["flags"], 16, 32) // 0 if absent
		index.messages[from] = append(flagsOfMozilla(bits), keywordFlags(row["keywords"])...)
	}
	return index, nil
}

// removed reports whether the message with this From line was deleted, although it is still in the
// file.
func (x *mozillaIndex) removed(fromLineAt int64) bool {
	if x == nil || !x.deleted {
		return false
	}
	_, ok := x.messages[fromLineAt]
	return !ok
}

// flags returns the flags of a message. ok is false if the index does not contain the message.
func (x *mozillaIndex) flags(from int64) ([]imap.Flag, bool) {
	if x == nil {
		return nil, false
	}
	flags, ok := x.messages[from]
	if ok {
		x.found++
	}
	return flags, ok
}

// missing returns the number of messages that are in the index, but were not found in the file.
func (x *mozillaIndex) missing() int {
	if x == nil {
		return 0
	}
	return len(x.messages) - x.found
}

// indexAlone records an index without its mbox file. Thunderbird creates such an index for folders
// of an IMAP account whose messages are only on the server.
func (t *tree) indexAlone(path string) {
	text, err := t.root.readFile(path)
	if err != nil {
		t.doubt(path, err)
		return
	}
	n := len(readMork(text, mozillaMessages))
	if n == 0 {
		t.leaveOut(path, noMail)
		return
	}
	const format = "there is only an index of the %d messages that Thunderbird shows in this folder: " +
		"import them from their server with --from"
	t.doubt(path, fmt.Errorf(format, n))
}
