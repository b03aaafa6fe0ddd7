package userlist

import (
	"strings"
	"testing"
)

// TestLocksAreNotIgnored: an attempt to lock a user works, or is a fault.
func TestLocksAreNotIgnored(t *testing.T) {
	for text, mayLogIn := range map[string]bool{
		"al:{PLAIN}pw:::::nologin":               false,
		"al:{PLAIN}pw:nologin":                   false,
		"al:{PLAIN}pw::::allow_nets=192.0.2.1":   false,
		"al:{PLAIN}pw:::::/usr/sbin/nologin":     true,
		"name,password,disabled\nal,pw,Disabled": false,
		"name,password,disabled\nal,pw,active":   true,
		"name,password,status\nal,pw,locked":     false,
		"name,password\nal,*LK*pw":               false,
		"name,password\nal,DISABLED":             false,
		"name,password\nal,!pw":                  true, // a valid password
	} {
		list, err := Read(strings.NewReader(text+"\n"), Options{Source: true})
		got := err == nil && list.Users[0].Fault == nil && (list.Users[0].Disabled == nil || !*list.Users[0].Disabled)
		if got != mayLogIn {
			t.Errorf("%q: may log in: %t, %v", text, got, err)
		}
	}
}

func TestLocksKeepPlainText(t *testing.T) {
	for _, line := range []string{"al:{PLAIN}pw::::::nologin", "al:{PLAIN}pw::::::fail", "al:!{PLAIN}pw"} {
		list, err := Read(strings.NewReader(line+"\n"), Options{})
		if err != nil || list.Users[0].Secret.LockedPassword != "pw" {
			t.Errorf("%s: the password is lost, or: %v", line, err)
		}
	}
}

// TestColumnLocked: it is the lock only beside "disabled" in JSON. In all other lists it means disabled.
func TestColumnLocked(t *testing.T) {
	for text, want := range map[string]struct{ locked, disabled bool }{
		`[{"name": "al", "disabled": false, "locked": true}]`:                   {locked: true},
		`[{"name": "al", "disabled": false, "locked": true, "password": "pw"}]`: {locked: true},
		`[{"name": "al", "disabled": true, "locked": true}]`:                    {locked: true, disabled: true},
		`[{"name": "al", "disabled": false, "locked": false}]`:                  {},
		`[{"name": "al", "locked": true}]`:                                      {disabled: true},
		"name,locked\nal,yes":                                                   {disabled: true},
		"name,hash,aliases,quota,quota messages,admin,disabled\nal,!,,,,no,no":  {locked: true},
	} {
		for _, isSource := range []bool{false, true} {
			list, err := Read(strings.NewReader(text+"\n"), Options{Source: isSource})
			if err != nil || len(list.Ignored) > 0 {
				t.Fatalf("%s: %v, or a column is ignored", text, err)
			}
			u := list.Users[0]
			locked := u.Secret.Locked() || u.Restrictions.NoLogin
			if locked != want.locked || *u.Disabled != want.disabled {
				t.Errorf("%s: locked %v, disabled %v", text, locked, *u.Disabled)
			}
		}
	}
}
