package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/starling-mail/starling/internal/admin/addresslist"
	"github.com/starling-mail/starling/internal/base/searchform"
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

// nameSearch returns a function that reports whether a name contains all words of a text. Of "Name <address>",
// only the address counts.
func nameSearch(text string) func(name string) bool {
	words := searchWords(addressIn(text))
	return func(name string) bool { return searchform.HasAll(name, words) }
}

// searchWords returns the words of a search, for searchform.HasAll. Commas separate them too.
func searchWords(text string) []string {
	return strings.Fields(strings.ReplaceAll(searchform.Of(text), ",", " "))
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

// sortNames sorts names alphabetically, with accented letters among the plain ones.
func sortNames(names []string) {
	forms := make(map[string]string, len(names))
	for _, name := range names {
		forms[name] = searchform.Of(name)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(forms[a], forms[b]), cmp.Compare(a, b)) })
}
