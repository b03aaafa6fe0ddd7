package main

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestCommandsNameEndedAppPasswords: they name them only if the password differs.
func TestCommandsNameEndedAppPasswords(t *testing.T) {
	t.Parallel()
	const name = "alice@example.org"
	dir, file := folder(t, "")
	tryImapd("first password\n", "user", "add", name, "--password-stdin", "-c", file)
	store, err := sqlite.Open(t.Context(), sqlite.Options{Dir: filepath.Join(dir, "data"), Reserve: -1})
	if err != nil {
		t.Fatal(err)
	}
	phone := mailbox.AppPassword{Name: "Phone", Hash: "1", SelfService: true}
	if err := errors.Join(store.UpdateUser(t.Context(), named.Account(t.Context(), store, name), mailbox.UserChange{AddAppPassword: &phone}), store.Close()); err != nil {
		t.Fatal(err)
	}
	passwd := []string{"user", "passwd", name, "--password-stdin", "-c", file}
	dryImport := []string{"user", "import", "-", "--existing", "update", "--dry-run", "-c", file}
	for _, step := range []struct {
		input string
		args  []string
		names bool
	}{
		{"first password\n", passwd, false},
		{name + ":{PLAIN}first password\n", dryImport, false},
		{name + ":{PLAIN}second password\n", dryImport, true},
		{"second password\n", passwd, true},
		{"third password\n", passwd, false},
	} {
		code, out := tryImapd(step.input, step.args...)
		if code != 0 || strings.Contains(out, `ends these app passwords: "Phone"`) != step.names {
			t.Errorf("%s with %q: exit code %d: %s", step.args[1], step.input, code, out)
		}
	}
}
