package node

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// TestWatchFaults: check-config says what a watch lacks.
func TestWatchFaults(t *testing.T) {
	const (
		upstream = "[[upstream]]\nname = 'u'\naddress = 'localhost'\nusers = ['*@example.org']\n"
		source   = "[[auth.source]]\nname = 'db'\nkind = 'sql'\ndsn = 'sqlite:/none'\nquery = 'SELECT {user}'\n"
		ada      = "[[watch]]\nusers = ['ada@example.org']\n"
	)
	for text, want := range map[string]string{
		upstream + ada + "password = 'x'":                           "",
		upstream + source + "[[watch]]\nsource = 'db'\nquery = 'x'": "",
		"[store]\nkind = 'none'\n" + upstream + ada:                 `watch[0]: needs a store for its positions, even if all mail is on backends; allowed: store.kind = "sqlite" for one node, or "postgres"`,
		ada:                    "needs an [[upstream]]",
		upstream + "[[watch]]": "watches nothing",
		upstream + "[[watch]]\nusers = ['*@example.org']": "has a pattern",
		upstream + ada: `needs password or token_file, or an [[upstream]] with login = "master"`,
		upstream + ada + "password = 'x'\ntoken_file = 'y'": "cannot be used together with password",
		upstream + ada + "token_file = '/none'":             "watch[0].token_file: open /none",
		upstream + ada + "password = 'x'\nmailboxes = ['']": "watch[0].mailboxes: ",
		upstream + "[[watch]]\nusers = ['bob@example.net']": `no [[upstream]] has "bob@example.net"`,
		upstream + "[[watch]]\nsource = 'db'":               "allowed: the name of an [[auth.source]]",
		upstream + source + "[[watch]]\nsource = 'db'":      "watch[0].query: is needed",
	} {
		c, err := config.Parse("c", []byte(text))
		if err == nil {
			err = checkWatches(c)
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v\nwant %s", text, err, want)
		}
	}
}
