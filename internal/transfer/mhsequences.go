package transfer

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// mhSequencesFile is the file in which MH and mutt keep the flags of a folder.
const mhSequencesFile = ".mh_sequences"

// mhDeleted matches the names that MH gives to the files of deleted messages.
var mhDeleted = lazy.Regexp("^[,#][0-9]+$")

// maxSequences is the number of bytes of a sequences file that are read.
const maxSequences = 16 << 20

// mhFlags are the flags of the messages in an MH folder. A nil map means that they are unknown.
type mhFlags map[string]imap.UIDSet // by the name of the sequence; each number plus 1, as 0 would mean *

// readMHFlags reads the sequences of a folder. Without a sequences file, it returns nil.
func (root sourceRoot) readMHFlags(folder string) (flags mhFlags, err error) {
	err = root.readIndex(folder, mhSequencesFile, func(r io.Reader) (err error) {
		flags, err = parseMHFlags(r)
		return err
	})
	if isDoubt(err) {
		return nil, &Doubt{"flags are missing: " + err.Error()}
	}
	return flags, err
}

// parseMHFlags reads lines such as "unseen: 3 5-7". A long line may continue on the next one, which
// then begins with a blank.
func parseMHFlags(r io.Reader) (mhFlags, error) {
	lines := bufio.NewScanner(io.LimitReader(r, maxSequences))
	lines.Buffer(nil, maxSequences)
	flags, name := mhFlags{}, ""
	for lines.Scan() {
		numbers := lines.Text()
		if before, after, ok := strings.Cut(numbers, ":"); ok && !strings.HasPrefix(numbers, " ") && !strings.HasPrefix(numbers, "\t") {
			name, numbers = strings.ToLower(strings.TrimSpace(before)), after
		}
		for word := range strings.FieldsSeq(numbers) {
			from, to, isRange := strings.Cut(word, "-")
			if !isRange {
				to = from
			}
			first, err := strconv.ParseUint(from, 10, 31)
			last, err2 := strconv.ParseUint(to, 10, 31)
			if err != nil || err2 != nil || first > last {
				return nil, fmt.Errorf("%q is not a range of messages", word)
			}
			flags[name] = append(flags[name], imap.UIDRange{Start: imap.UID(first + 1), Stop: imap.UID(last + 1)})
		}
	}
	for name, s := range flags {
		flags[name] = uidset.Merge(s)
	}
	return flags, lines.Err()
}

// of returns the flags of the message in the file with this name.
func (f mhFlags) of(name string) (flags []imap.Flag) {
	number, err := strconv.ParseUint(name, 10, 31)
	if f == nil || err != nil {
		return nil
	}
	if !f["unseen"].Contains(imap.UID(number + 1)) {
		flags = append(flags, imap.FlagSeen)
	}
	if f["flagged"].Contains(imap.UID(number + 1)) {
		flags = append(flags, imap.FlagFlagged)
	}
	if f["replied"].Contains(imap.UID(number + 1)) {
		flags = append(flags, imap.FlagAnswered)
	}
	return flags
}
