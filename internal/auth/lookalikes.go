package auth

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/mailbox"
)

// CheckNewName returns the error that a user would get for a new normalised name, if it is a pattern or
// can be mistaken for another name. user is empty for a new user.
func (s *Service) CheckNewName(ctx context.Context, user, name string) error {
	return s.distinct(ctx, user, []string{name})
}

// distinct checks new names of a user. It returns an error of kind Cannot if a name can be mistaken
// for the name of another user: because it mixes scripts, or because it looks like an existing name
// in another script. It also refuses patterns such as sales-*@example.org, which would get no mail.
func (s *Service) distinct(ctx context.Context, user string, names []string) error {
	for _, name := range names {
		local, domain, _ := strings.CutLast(name, "@")
		isCatchAll := local == "*" && domain != "" && !strings.Contains(domain, "*")
		if strings.Contains(name, "*") && !isCatchAll {
			return badName(name + " is not possible: a * can only stand for all unknown addresses of one domain, " +
				"as in *@example.org")
		}
		if mixesScripts(local) || slices.ContainsFunc(strings.Split(domain, "."), mixesScripts) {
			return badName(fmt.Sprintf("%s mixes letters of several scripts, so it may look like another name", name))
		}
		for _, twin := range lookalikes(name) {
			u, err := s.directory.User(ctx, twin)
			switch {
			case err == nil && u.Name != user:
				return badName(fmt.Sprintf("%s looks like the existing name %s, with letters of another script", name, twin))
			case err != nil && mailbox.KindOf(err) != mailbox.NonExistent:
				return err
			}
		}
	}
	return nil
}

// writtenTogether lists the scripts that some languages combine (Unicode TS 39 §5.2, highly
// restrictive).
var writtenTogether = [][]string{
	{"Latin", "Han", "Hiragana", "Katakana"},
	{"Latin", "Han", "Bopomofo"},
	{"Latin", "Han", "Hangul"},
}

// mixesScripts reports whether s has letters of scripts that no language combines.
func mixesScripts(s string) bool {
	var scripts []string
	for _, r := range s {
		if script := scriptOf(r); script != "" && !slices.Contains(scripts, script) {
			scripts = append(scripts, script)
		}
	}
	return len(scripts) > 1 && !slices.ContainsFunc(writtenTogether, func(together []string) bool {
		return !slices.ContainsFunc(scripts, func(s string) bool { return !slices.Contains(together, s) })
	})
}

// scriptOf returns the script of the letter r, or "" for digits and other characters that all
// scripts share.
func scriptOf(r rune) string {
	switch {
	case unicode.Is(unicode.Latin, r): // the usual case
		return "Latin"
	case unicode.In(r, unicode.Common, unicode.Inherited):
		return ""
	}
	for name, table := range unicode.Scripts {
		if unicode.Is(table, r) {
			return name
		}
	}
	return ""
}

// An alphabet has the lower-case letters of one script that look like Latin letters (Unicode TS 39,
// confusables). The Latin letter is at the same index of the field latin.
type alphabet struct{ letters, latin string }

var alphabets = []alphabet{
	{"асԁеһіјӏорԛгѕѵԝху", "acdehijlopqrsvwxy"}, // Cyrillic
	{"αινορυγ", "aivopuy"},                     // Greek
	{"ցհյոօզս", "ghjnoqu"},                     // Armenian
	{"ɑɡɩʋ", "agiv"},                           // Latin letters for phonetics
}

// lookalikes returns the names that look like name, each written in a single script.
func lookalikes(name string) []string {
	latin := name
	for _, a := range alphabets {
		latin = replace(latin, a.letters, a.latin)
	}
	var list []string
	if latin != name && isASCII(latin) {
		list = append(list, latin)
	}
	local, domain, hasDomain := strings.Cut(latin, "@") // most local parts have no lookalike
	for _, a := range alphabets {
		twin := replace(local, a.latin, a.letters)
		if strings.ContainsFunc(twin, func(r rune) bool { return r < utf8.RuneSelf && unicode.IsLetter(r) }) {
			continue // a letter has no double
		}
		if hasDomain {
			twin += "@" + domain
		}
		if twin != name && twin != latin {
			list = append(list, twin)
		}
	}
	return list
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// replace replaces each character of from by the character at the same position of to.
func replace(s, from, to string) string {
	letters := []rune(to)
	return strings.Map(func(r rune) rune {
		i := strings.IndexRune(from, r)
		if i < 0 {
			return r
		}
		return letters[utf8.RuneCountInString(from[:i])]
	}, s)
}
