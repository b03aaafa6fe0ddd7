package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/status"
)

const goodPasswdLine = "ada:{PLAIN}secret\n"

// TestStatusOfUnreadablePasswdFile: the problem begins and ends with the fault, without a delay.
func TestStatusOfUnreadablePasswdFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "staff")
	write(t, path, goodPasswdLine)
	s, _ := startQuiet(t, load(t, fmt.Sprintf("[[auth.source]]\nname = \"staff\"\nkind = \"passwd-file\"\nfile = %q\n", path)))
	replaceBy := func(content string) func() error {
		return func() error {
			write(t, path+".new", content)
			return os.Rename(path+".new", path)
		}
	}
	remove := func() error { return os.Remove(path) }
	for _, step := range []struct {
		name     string
		change   func() error
		reported bool
	}{
		{"replaced", replaceBy(goodPasswdLine + "bob:{PLAIN}secret\n"), false},
		{"with a bad line", replaceBy(goodPasswdLine + "no colon\n"), false},
		{"removed", remove, true},
		{"a directory", func() error { return os.Mkdir(path, 0o700) }, true},
		{"removed again", remove, true},
		{"restored", replaceBy(goodPasswdLine), false},
	} {
		if err := step.change(); err != nil {
			t.Fatal(err)
		}
		problems := s.faultyFiles()
		if (len(problems) > 0) != step.reported {
			t.Fatalf("%s: got %+v", step.name, problems)
		}
		if step.reported {
			awaitProblem(t, s, fmt.Sprint(status.LoginSourceFailing, " ", path))
		}
	}
}

// TestCheckNamesPasswdFile: without the path, the number would seem to be a line of the configuration.
func TestCheckNamesPasswdFile(t *testing.T) {
	for content, count := range map[string]int{
		goodPasswdLine:                                          0,
		goodPasswdLine + "no colon\n":                           1,
		goodPasswdLine + goodPasswdLine:                         1,
		goodPasswdLine + "no colon\nbob:{NONE}x\ncid:{NONE}y\n": 3,
	} {
		path := filepath.Join(t.TempDir(), "staff")
		write(t, path, content)
		keys := fmt.Sprintf(`auth.source = [{ name = "staff", kind = "passwd-file", file = %q }]`, path)
		var faults []string
		if err := Check(newTestSite(t).configure(keys)); err != nil {
			faults = strings.Split(err.Error(), "\n")
		}
		if len(faults) != count {
			t.Errorf("%q: got %q, want %d faults", content, faults, count)
		}
		for _, fault := range faults {
			if !strings.HasPrefix(fault, "auth.source[0].file: ") || !strings.Contains(fault, path) {
				t.Errorf("%q does not name the key and the file", fault)
			}
		}
	}
}
