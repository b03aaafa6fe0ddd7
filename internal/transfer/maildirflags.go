package transfer

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/mailbox"
)

// maildirKeywords is the largest number of keywords in a Maildir: file names have one letter for
// each.
const maildirKeywords = 26

// readKeywords reads a dovecot-keywords file. A line such as "3 $Junk" assigns a letter to a
// keyword: 0 means the letter "a", 1 means "b", and so on.
func readKeywords(r io.Reader) ([]imap.Flag, error) {
	words := make([]imap.Flag, maildirKeywords)
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	for lines.Scan() {
		number, word, _ := strings.Cut(lines.Text(), " ")
		if n, err := strconv.Atoi(number); err == nil && n >= 0 && n < maildirKeywords && validKeyword(word) {
			words[n] = imap.Flag(word)
		}
	}
	return words, lines.Err()
}

// validKeyword reports whether word is an atom (RFC 9051 §9). Only an atom can be a flag.
func validKeyword(word string) bool {
	return word != "" && len(word) <= 255 && !strings.ContainsFunc(word, func(r rune) bool {
		return r <= ' ' || r >= 0x7f || strings.ContainsRune(`(){%*"\]`, r)
	})
}

// maildirFlags lists the letters of the system flags. In a file name, the letters must be in ASCII
// order.
var maildirFlags = []struct {
	letter byte
	flag   imap.Flag
}{
	{'D', imap.FlagDraft}, {'F', imap.FlagFlagged}, {'P', imap.FlagForwarded},
	{'R', imap.FlagAnswered}, {'S', imap.FlagSeen}, {'T', imap.FlagDeleted},
}

// A maildirKeywordList has the keywords from the index files of a Maildir.
type maildirKeywordList struct {
	letters []imap.Flag            // from Dovecot: the keywords for the letters "a", "b" and so on in file names
	files   map[string][]imap.Flag // from Courier: the keywords of each message, by its file name up to the ":"
}

// infoMarks lists the texts that can replace ":2," before the flags in a file name. They appear in
// copies of a Maildir on systems that do not allow ":" in file names.
var infoMarks = []string{";2,", "!2,", "\uf03a2,", "\uf0222,", "%3A2,"}

// otherInfo matches the flags after any other replacement, such as the "_" of archivers on Windows.
// A host name can contain these characters too, so only letters may follow.
var otherInfo = lazy.Regexp(`^(.+)(?:%3a|[^0-9A-Za-z=])2,([A-Za-z]*)$`)

// cutInfo splits a file name into the base, which identifies the message, and the letters of the
// flags.
func cutInfo(name string) (base, letters string) {
	if base, info, ok := strings.Cut(name, ":"); ok {
		if letters, ok := strings.CutPrefix(info, "2,"); ok {
			return base, letters
		}
		return base, ""
	}
	for _, mark := range infoMarks {
		if base, letters, ok := strings.Cut(name, mark); ok {
			return base, letters
		}
	}
	if match := otherInfo().FindStringSubmatch(name); match != nil {
		return match[1], match[2]
	}
	return name, ""
}

// parseMaildirName splits a file name into the base, which identifies the message, and the flags.
func parseMaildirName(name string, keywords maildirKeywordList) (base string, flags mailbox.Flags) {
	base, letters := cutInfo(name)
	list := slices.Clone(keywords.files[base])
	for _, c := range []byte(letters) {
		if i := int(c) - 'a'; i >= 0 && i < len(keywords.letters) && keywords.letters[i] != "" {
			list = append(list, keywords.letters[i])
		}
		for _, f := range maildirFlags {
			if f.letter == c {
				list = append(list, f.flag)
			}
		}
	}
	return base, mailbox.NewFlags(list...)
}

// A keywordTable assigns letters to the keywords of one folder.
type keywordTable struct {
	words []string
	lost  []string // keywords for which no letter was left
}

// info returns the part of a file name after the ":".
func (t *keywordTable) info(flags mailbox.Flags) string {
	var letters []byte
	for _, f := range maildirFlags {
		if flags.Has(f.flag) {
			letters = append(letters, f.letter)
		}
	}
	for _, word := range flags.KeywordList() {
		if hasFixedLetter(word) {
			continue
		}
		if c, ok := t.letter(word); ok {
			letters = append(letters, c)
		}
	}
	slices.Sort(letters)
	return "2," + string(letters)
}

// hasFixedLetter reports whether a keyword is among maildirFlags.
func hasFixedLetter(word string) bool { return strings.EqualFold(word, string(imap.FlagForwarded)) }

func (t *keywordTable) letter(word string) (byte, bool) {
	same := func(w string) bool { return strings.EqualFold(w, word) }
	i := slices.IndexFunc(t.words, same)
	if i < 0 {
		if len(t.words) == maildirKeywords {
			if !slices.ContainsFunc(t.lost, same) {
				t.lost = append(t.lost, word)
			}
			return 0, false
		}
		i = len(t.words)
		t.words = append(t.words, word)
	}
	return 'a' + byte(i), true
}

// file returns the content of a dovecot-keywords file.
func (t *keywordTable) file() (b []byte) {
	for i, word := range t.words {
		b = fmt.Appendf(b, "%d %s\n", i, word)
	}
	return b
}
