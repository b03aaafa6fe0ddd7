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
