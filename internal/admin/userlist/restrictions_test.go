package userlist

import "testing"

// TestMistakenRestrictions: a restriction that would have no effect is an error, or gets a warning.
func TestMistakenRestrictions(t *testing.T) {
	type result struct{ fails, warns bool }
	for fields, want := range map[string]result{
		"::::nologin:":               {fails: true},
		"nologin:::::":               {fails: true},
		"::allow_nets=10.0.0.0/8:::": {fails: true},
		"::::/usr/sbin/nologin:":     {},
		"::fail:::":                  {},
		"::nologin:::":               {fails: true},
		":::/home/ada:nologin:":      {warns: true},
		"::jobs that fail:::":        {},
		":::::nopassword=y":          {},
		":::::nopassword=n":          {warns: true},
	} {
		l := reading{o: Options{Source: true}}
		u, err := l.passwdLine("ada::" + fields)
		got := result{fails: err != nil, warns: len(u.Fields) > 0}
		if got != want {
			t.Errorf("%s: %+v, want %+v", fields, got, want)
		}
	}
}
