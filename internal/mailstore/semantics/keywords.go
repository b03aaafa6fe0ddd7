package semantics

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/mailbox"
)

// Keywords has the limits of keywords. Each message repeats the names of its keywords, but the
// storage quota counts a name only once for each mailbox (KeywordStorage). So these limits bound
// the bytes that the quota does not count. Longer keywords that an older version has stored are
// kept. They can be removed, and messages with them can be moved.
type Keywords struct {
	Number int // keywords that the messages of a mailbox have; default 200
	Length int // bytes of one keyword; default 255
	Size   int // bytes of all keywords of a message; default 2,000
}

// WithDefaults returns l with defaults for zero fields.
func (l Keywords) WithDefaults() Keywords {
	return Keywords{
		Number: cmp.Or(max(l.Number, 0), defaults.StoreMaxKeywords),
		Length: cmp.Or(max(l.Length, 0), defaults.StoreKeywordLength),
		Size:   cmp.Or(max(l.Size, 0), defaults.StoreKeywordSize),
	}
}

// Check returns an error of kind Limit if f has keywords that are too long for any message.
func (l Keywords) Check(op string, f mailbox.Flags) error {
	if len(f.Keywords) <= l.Length {
		return nil
	}
	for k := range strings.SplitSeq(f.Keywords, " ") {
		if len(k) > l.Length {
			return tooMuch(op, "a keyword may have %d characters", l.Length)
		}
	}
	return l.Fit(op, mailbox.Flags{}, f)
}

// Fit checks a change of the flags of a message. The error is of kind Limit if the keywords of the
// message become longer than before, and longer than Size.
func (l Keywords) Fit(op string, from, to mailbox.Flags) error {
	if len(to.Keywords) > l.Size && len(to.Keywords) > len(from.Keywords) {
		return tooMuch(op, "the keywords of a message may have %d characters together", l.Size)
	}
	return nil
}

// Spell does the same as the function Spell, but returns an error of kind Limit if the mailbox
// would have too many keywords.
func (l Keywords) Spell(op string, known []string, f mailbox.Flags, add bool) (mailbox.Flags, []string, error) {
	f, now := Spell(known, f, add)
	if len(now) > len(known) && len(now) > l.Number {
		return f, known, tooMuch(op, tooManyKeywords)
	}
	return f, now, nil
}

// whileAdding returns the limits under which a change collects its keywords. Its new keywords alone
// must not be too many; makeRoom checks the whole list.
func (m Mailbox) whileAdding() Keywords {
	l := m.Limits
	l.Number += len(m.Keywords)
	return l
}

// makeRoom returns the keywords of the mailbox after a change that has extended them to all. If they
// are too many, it leaves out those that no message has. used has the values of Flags.Keywords that
// the change writes. The error is of kind Limit if there are still too many.
func (m Mailbox) makeRoom(all, used []string) ([]string, error) {
	if len(all) == len(m.Keywords) || len(all) <= m.Limits.Number {
		return all, nil
	}
	if m.InUse != nil {
		stored, err := m.InUse()
		if err != nil {
			return nil, err
		}
		needed := make(map[string]bool)
		for _, text := range slices.Concat(stored, used) {
			for k := range strings.FieldsSeq(text) {
				needed[strings.ToLower(k)] = true
			}
		}
		all = slices.DeleteFunc(slices.Clone(all), func(k string) bool { return !needed[strings.ToLower(k)] })
	}
	if len(all) > m.Limits.Number {
		return nil, tooMuch(m.Op, tooManyKeywords)
	}
	return all, nil
}

const tooManyKeywords = "too many keywords in this mailbox"

func tooMuch(op, format string, args ...any) error {
	return &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: fmt.Sprintf(format, args...)}
}

// Spell returns f with each keyword in the spelling of its first use in the mailbox. known lists
// the keywords of the mailbox. If add is set, Spell appends new keywords to known. Otherwise it
// leaves them out of f, because removing a flag does not count as a use.
func Spell(known []string, f mailbox.Flags, add bool) (mailbox.Flags, []string) {
	if f.Keywords == "" {
		return f, known
	}
	var flags []imap.Flag
	for _, k := range f.KeywordList() {
		if i := slices.IndexFunc(known, func(n string) bool { return strings.EqualFold(n, k) }); i >= 0 {
			flags = append(flags, imap.Flag(known[i]))
		} else if add {
			flags = append(flags, imap.Flag(k))
			known = append(slices.Clip(known), k)
		}
	}
	return mailbox.Flags{System: f.System, Keywords: mailbox.NewFlags(flags...).Keywords}, known
}
