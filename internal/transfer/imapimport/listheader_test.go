package imapimport

import (
	"strings"
	"testing"
)

// TestUserNamedLikeHeader: the first line of a list may be a user with a name such as "mail". It
// must not be mistaken for a header.
func TestUserNamedLikeHeader(t *testing.T) {
	for text, want := range map[string]int{
		"mail\nada\n": 2, "mail;mail\nada;ada\n": 2, "mail\nada@example.org\n": 1, "old;new\nada;ada\n": 1,
	} {
		if users, err := ReadUsers(strings.NewReader(text), true); err != nil || len(users) != want {
			t.Errorf("%q: %+v %v, want %d users", text, users, err, want)
		}
	}
}
