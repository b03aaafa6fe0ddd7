package console

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

func TestOrderOfUsers(t *testing.T) {
	s, b := newKeepingSite(t)
	for _, name := range []string{"zoë", "émile", "fay", "łukasz"} {
		carryOut(t, s, admin.NewUser{Name: name + "@example.org"})
	}
	b.get("/users").find(`(?s)<tbody>.*ada@.*émile@.*fay@.*łukasz@.*root@.*zoë@`)
}

func TestSearchAsPeopleType(t *testing.T) {
	s, b := newKeepingSite(t)
	for _, name := range []string{"émile.garcía", "emile.zola", "o'brien"} {
		carryOut(t, s, admin.NewUser{Name: name + "@example.org"})
	}
	for search, want := range map[string]string{
		"emile garcia":  "émile.garcía@",
		"García  Émile": "émile.garcía@",
		"o’brien":       "brien@",
		"O'Brien":       "brien@",
		"obrien":        "brien@",
	} {
		b.get("/users?search="+url.QueryEscape(search)).sees("1 user", want)
	}
	b.get("/users?search=emile+brien").sees("No name has")
}

func TestPagerAboveAndBelowTheList(t *testing.T) {
	s := newSite(t, nil)
	b := newBrowser(t, s).logIn(root, rootPassword)
	b.get("/users").misses("Page 1")
	for i := range usersPerPage {
		carryOut(t, s, admin.NewUser{Name: fmt.Sprintf("user%d@example.org", i)})
	}
	above, below, _ := strings.Cut(b.get("/users").raw, "<tbody>")
	if !strings.Contains(above, `rel="next"`) || !strings.Contains(below, `rel="next"`) {
		t.Errorf("a pager is missing:\n%s", b.text)
	}
}

func TestCommandsPageCountsOnlyFinishedOnes(t *testing.T) {
	newBrowser(t, newSite(t, nil)).logIn(root, rootPassword).get("/commands").sees("counts only finished commands")
}
