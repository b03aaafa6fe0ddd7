package console

import (
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

func TestQuestionListsNewNames(t *testing.T) {
	_, b := newKeepingSite(t)
	const typed = "Pepe@example,org pepe@example"
	const list = "<ul><li><bdi>pepe@example</bdi></li><li><bdi>org</bdi></li></ul>"
	b.get(userPath(ada)).press("Add alias", "alias", typed).sees("Add 2 aliases to " + ada + "?").find(list)
	b.get("/users").press("Add", "user", "bob@example.org", "aliases", typed).find(list)
}

func TestErrorsOfNames(t *testing.T) {
	_, b := newKeepingSite(t)
	for typed, want := range map[string]string{
		"ann lee@example.org":   "cannot contain a space.",
		"ann\u200b@example.org": "the invisible character U+200B.",
		"ann*@example.org":      "ann*@example.org is not possible: a *",
		"ann*":                  "ann* is not possible",
		"ann@example..org":      "ann@example..org cannot receive mail",
	} {
		b.get("/users").press("Add", "user", typed).sees(want).misses("Ann")
	}
	b.get(userPath(ada)).press("Add alias", "alias", "lovelace@example.org").sees("The user already has the name lovelace@example.org.")
}

func TestSearchIgnoresAccents(t *testing.T) {
	s, b := newKeepingSite(t)
	carryOut(t, s, admin.NewUser{Name: "josé@example.org"})
	for _, search := range []string{"jose", "JOSÉ", "jose\u0301"} {
		b.get("/users?search="+search).sees("1 user", "josé@example.org")
	}
	carryOut(t, s, admin.NewUser{Name: "łukasz@example.org"})
	b.get("/users?search=lukasz").sees("1 user", "łukasz@example.org")
	b.get("/users?search=josa").misses("josé")
}

func TestSearchOfPastedNames(t *testing.T) {
	for _, text := range []string{"garcia, emile", "Mr. Someone <emile.garcia@example.org>", "<Émile.Garcia@example.org>"} {
		has := nameSearch(text)
		if !has("émile.garcia@example.org") || has("emile@example.org") {
			t.Errorf("%q finds the wrong names", text)
		}
	}
}
