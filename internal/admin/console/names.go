package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/starling-mail/starling/internal/admin/addresslist"
)

// namesIn returns the different names in a field, as the store would have them. Invalid ones stay as they
// were typed.
func (v *request) namesIn(field string) (names []string) {
	for _, name := range addresslist.Split(v.field(field)) {
		if normal, err := v.o.Admin.Names.Normalize(name); err == nil {
			name = normal
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// namesInForm returns the names of users and servers that the request has. An error may begin with one.
func (v *request) namesInForm() []string {
	var names []string
	for _, field := range []string{"user", "alias", "aliases", "owner", "server", "node", "group"} {
		names = append(names, v.field(field))
		names = append(names, v.namesIn(field)...)
	}
	return names
}

// checkNames returns the normalised forms of new names for owner, which is empty for a new user. It
// returns an error in the field if a name is invalid or exists.
func (v *request) checkNames(field string, typed []string, owner string) (names []string, err error) {
	for _, text := range typed {
		name, err := v.o.Admin.Names.Normalize(text)
		if err != nil {
			return nil, v.invalidName(field, text, err)
		}
		if err := addresslist.Check(name); err != nil {
			return nil, invalid(field, err.Error())
		}
		u, err := v.findUser(v.r, name)
		if err == nil && u.Name == owner {
			return nil, invalid(field, "the user already has the name "+name)
		}
		if err == nil {
			return nil, invalid(field, "the name "+name+" is taken")
		}
		if err := v.o.Admin.Accounts.CheckNewName(v.r.Context(), owner, name); err != nil {
			return nil, inField(field, err)
		}
		names = append(names, name)
	}
	return names, nil
}

// invalidName turns an error of Normalize into an error in a field. It names the character that
// causes the error, if there is one.
func (v *request) invalidName(field, typed string, err error) error {
	reason := v.textOf(err)
	i := slices.IndexFunc([]rune(typed), func(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.C) })
	if i >= 0 {
		r := []rune(typed)[i]
		reason = fmt.Sprintf("A name cannot contain the invisible character %U.", r)
		if r == ' ' {
			reason = "A name cannot contain a space."
		}
	}
	return invalid(field, "“"+typed+"”: "+reason)
}

// nameSearch is wordSearch for names. Of "Name <address>", only the address counts.
func nameSearch(text string) func(name string) bool { return wordSearch(addressIn(text)) }

// wordSearch returns a function that reports whether a text contains all words of a search, in any order.
// It ignores case, accents, apostrophes and commas.
func wordSearch(search string) func(text string) bool {
	words := strings.Fields(strings.ReplaceAll(searchForm(search), ",", " "))
	return func(text string) bool {
		if len(words) == 0 {
			return true
		}
		text = searchForm(text)
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
	}
}

// addressIn returns the part of a text in angle brackets, or else the whole text.
func addressIn(text string) string {
	_, rest, opens := strings.Cut(text, "<")
	address, _, closes := strings.Cut(rest, ">")
	if opens && closes {
		return address
	}
	return text
}

// sortByName sorts a list alphabetically, with accented letters among the plain ones.
func sortByName[T any](list []T, nameOf func(T) string) {
	forms := make(map[string]string, len(list))
	for _, item := range list {
		forms[nameOf(item)] = searchForm(nameOf(item))
	}
	slices.SortFunc(list, func(x, y T) int {
		a, b := nameOf(x), nameOf(y)
		return cmp.Or(cmp.Compare(forms[a], forms[b]), cmp.Compare(a, b))
	})
}

// plainLetters replaces the letters that Unicode does not decompose. It removes apostrophes, of which
// keyboards have several kinds.
var plainLetters = strings.NewReplacer(
	"ł", "l", "ø", "o", "đ", "d", "ı", "i", "ß", "ss", "æ", "ae", "œ", "oe",
	"'", "", "’", "", "‘", "", "ʼ", "", "´", "", "`", "",
)

func searchForm(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Mn, r) {
			return -1
		}
		return unicode.ToLower(r)
	}, norm.NFD.String(text))
	return plainLetters.Replace(text)
}
