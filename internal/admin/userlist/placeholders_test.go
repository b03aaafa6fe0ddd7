package userlist

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

const shaHash = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="

// effect describes the password of the only user of a list.
func effect(text string, o Options) string {
	list, err := Read(strings.NewReader(text+"\n"), o)
	if err != nil || list.Users[0].Fault != nil {
		return "error"
	}
	u := list.Users[0]
	var words []string
	if u.Secret.Locked() || u.Barred || u.Restrictions.NoLogin {
		words = append(words, "locked")
	}
	switch secret := u.Secret.Unlock(); {
	case u.NullPassword:
		words = append(words, "null")
	case secret.Hash != "":
		words = append(words, "hash")
	case secret.Password != "":
		words = append(words, "text")
	}
	return strings.Join(words, " ")
}

// TestPlaceholders: a mark is the password only with Literal.
func TestPlaceholders(t *testing.T) {
	const (
		passwordColumn = "name\tpassword\nal\t%s"
		hashColumn     = "name\thash\nal\t%s"
		passwdFile     = "al:%s::::::"
	)
	nulls := []string{"NULL", `\N`, "(null)", "None", "NaN", "N/A", "-"}
	for _, c := range []struct {
		format           string
		texts            []string
		imported, source string
	}{
		{passwordColumn, append(nulls, "null"), "", "null"},
		{hashColumn, nulls, "", "null"},
		{passwdFile, nulls, "", "null"},
		{passwordColumn, []string{"!", "!!", "!*", "x", "*LK*", "*LK*old", "*NP*", "NP", "*0", "*DISABLED*", "LOCKED", "*$1$salt$hash", "*" + shaHash}, "error", "error"},
		{passwordColumn, []string{"*", "********"}, "", ""},
		{hashColumn, []string{"x", "*", "*LK*"}, "error", "error"},
		{hashColumn, []string{"!", "!!"}, "locked", "locked"},
		{passwdFile, []string{"x", "*LK*"}, "error", "error"},
		{passwdFile, []string{"*", "!", "!!", "!*"}, "locked", "locked"},
		{passwordColumn, []string{"!" + shaHash, "!!" + shaHash}, "locked hash", "locked hash"},
		{hashColumn, []string{"!" + shaHash}, "locked hash", "locked hash"},
		{passwdFile, []string{"!" + shaHash}, "locked hash", "locked hash"},
		{passwordColumn, []string{"!secret", "xx", "NULLS", "{PLAIN}x", "{PLAIN}NULL"}, "text", "text"},
	} {
		for _, text := range c.texts {
			list := fmt.Sprintf(c.format, text)
			for _, scheme := range []string{"", "PLAIN"} {
				if got := effect(list, Options{Scheme: scheme}); got != c.imported {
					t.Errorf("import of %q with scheme %q: %q, want %q", list, scheme, got, c.imported)
				}
				if got := effect(list, Options{Scheme: scheme, Source: true}); got != c.source {
					t.Errorf("source %q with scheme %q: %q, want %q", list, scheme, got, c.source)
				}
			}
			isLiteral := c.format == passwordColumn && strings.Trim(text, "*") != ""
			if got := effect(list, Options{Literal: true}); isLiteral && got != "text" {
				t.Errorf("literal import of %q: %q", list, got)
			}
		}
	}
	unnamed := "name,hash\nal,!" + strings.TrimPrefix(shaHash, "{SHA}")
	if got := effect(unnamed, Options{Scheme: "SHA"}); got != "locked hash" {
		t.Errorf("a locked hash without its scheme: %q", got)
	}
}

func TestNullIsAnEmptyCell(t *testing.T) {
	list, err := Read(strings.NewReader("name\taliases\tquota\tadmin\tactive\nnull\tNULL\t\\N\tNULL\tNULL\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	u := list.Users[0]
	if u.Name != "null" || u.Aliases != nil || u.Quota != nil || u.Admin != nil || u.Disabled != nil || u.Secret != (auth.Secret{}) {
		t.Errorf("%+v", u)
	}
	if _, err := Read(strings.NewReader("name\tpassword\nNULL\tsecret\n"), Options{}); err == nil {
		t.Error("NULL is taken for a name")
	}
}

func TestStatusesOfFormerUsers(t *testing.T) {
	for status, want := range map[string]bool{"deleted": true, "Deactivated": true, "EXPIRED": true, "archived": true, "TX": false} {
		list, err := Read(strings.NewReader("name,state\nal,"+status+"\n"), Options{})
		if err != nil {
			t.Fatal(err)
		}
		disabled := list.Users[0].Disabled
		if got := disabled != nil && *disabled; got != want {
			t.Errorf("%s: disabled is %t", status, got)
		}
	}
}

func TestTrailingSeparator(t *testing.T) {
	for _, text := range []string{
		"user,\nal@example.org,\n", "user;\nal@example.org;\r\n", "user\nal@example.org,,\n", "user,\n\"al@example.org\",\n",
		"user;password\nal@example.org,;secret\n", "user,password\nal@example.org;,secret\n",
	} {
		list, err := Read(strings.NewReader(text), Options{})
		if err != nil || list.Users[0].Name != "al@example.org" {
			t.Errorf("%q: %+v, %v", text, list, err)
		}
	}
}

// TestMarksThatAreValues: outside of passwords, a dash means no, and None means no limit.
func TestMarksThatAreValues(t *testing.T) {
	list, err := Read(strings.NewReader("name,password,enabled,admin,quota\nNaN,secret,-,-,None\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	u := list.Users[0]
	isDisabled := u.Disabled != nil && *u.Disabled
	isNoAdmin := u.Admin != nil && !*u.Admin
	if u.Name != "NaN" || !isDisabled || !isNoAdmin || u.Quota == nil {
		t.Errorf("got %+v", u)
	}
}
