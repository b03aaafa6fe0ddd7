package main

import (
	"io"
	"testing"
)

// TestNameChangesDuringPrompt: an answer must never apply to the name's next owner.
func TestNameChangesDuringPrompt(t *testing.T) {
	for name, c := range map[string]struct {
		user      string
		meanwhile [][]string
		isRefused bool
	}{
		"no change":    {"ada", nil, false},
		"no such user": {"bob", nil, false},
		"other change": {"ada", [][]string{{"user", "lock", "ada"}}, false},
		"renamed":      {"ada", [][]string{{"user", "rename", "ada", "bob"}, {"user", "add", "ada", "--random"}}, true},
		"removed":      {"ada", [][]string{{"user", "remove", "ada"}, {"user", "add", "ada", "--random"}}, true},
		"added":        {"bob", [][]string{{"user", "add", "bob", "--random"}}, true},
	} {
		_, file := folder(t, "")
		addAda(t, file)
		a := &app{configFile: file, stdout: io.Discard, stderr: io.Discard}
		err := a.keepingOwner(c.user, func() error {
			for _, args := range c.meanwhile {
				if code, out := tryImapd("", append(args, "-c", file)...); code != 0 {
					t.Fatalf("%v: %s", args, out)
				}
			}
			return nil
		})
		if (err != nil) != c.isRefused {
			t.Errorf("%s: %v", name, err)
		}
		if err := a.endControl(); err != nil {
			t.Error(err)
		}
	}
}
