package transfer

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// courierList is the file with Courier's index of keywords. It has the keywords, then an empty
// line, then a line for each message. In "1600000001.M1P1.host:0 2", the numbers are the positions
// of the message's keywords.
const courierList = ":list"

// readCourierKeywords reads the keywords that Courier stores in a Maildir. The keys of the map are
// the names of message files up to the ":".
//
// Recent changes are not in the index yet. Each is in a file of its own, with the name
// ".NUMBER.MESSAGE" or "MESSAGE". If a message has several such files, the one without a number is
// the newest, and then the one with the highest number.
func (root sourceRoot) readCourierKeywords(maildir string) (map[string][]imap.Flag, error) {
	folder := filepath.Join(maildir, courierKeywords)
	entries, err := root.readDir(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	keywords := make(map[string][]imap.Flag)
	err = root.readIndex(folder, courierList, func(r io.Reader) error { return readCourierList(r, keywords) })
	if err != nil {
		return nil, err
	}
	newest := make(map[string]uint64)
	for _, e := range entries {
		base, version, ok := parseCourierUpdate(e.Name())
		if !ok || version < newest[base] {
			continue
		}
		err := root.readIndex(folder, e.Name(), func(r io.Reader) (err error) {
			newest[base] = version
			keywords[base], err = readWords(bufio.NewScanner(r))
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return keywords, nil
}

// parseCourierUpdate returns the message whose keywords a file has. Newer files have higher
// versions. ok is false for the index, and for a file that Courier is still writing.
func parseCourierUpdate(name string) (base string, version uint64, ok bool) {
	version = math.MaxUint64
	if numbered, isOlder := strings.CutPrefix(name, "."); isOlder {
		digits, rest, _ := strings.Cut(numbered, ".")
		number, err := strconv.ParseUint(digits, 10, 63)
		if err != nil {
			return "", 0, false
		}
		name, version = rest, number
	}
	base, _ = cutInfo(name)
	return base, version, base != ""
}

func readCourierList(r io.Reader, keywords map[string][]imap.Flag) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	words, err := readWords(lines)
	if err != nil {
		return err
	}
	for lines.Scan() {
		name, numbers, _ := strings.Cut(lines.Text(), ":")
		var flags []imap.Flag
		for number := range strings.FieldsSeq(numbers) {
			if n, err := strconv.Atoi(number); err == nil && n >= 0 && n < len(words) && words[n] != "" {
				flags = append(flags, words[n])
			}
		}
		keywords[name] = flags
	}
	return lines.Err()
}

// readWords reads keywords, one in each line, up to an empty line or the end. For a word that is no
// valid flag it returns an empty string, so that the positions stay the same.
func readWords(lines *bufio.Scanner) (words []imap.Flag, err error) {
	for lines.Scan() && lines.Text() != "" {
		word := lines.Text()
		if !validKeyword(word) {
			word = ""
		}
		words = append(words, imap.Flag(word))
	}
	return words, lines.Err()
}
