package sievescripts

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
)

// TestSieveScriptsFollowAccount checks which script Dovecot finds for each name after each change.
func TestSieveScriptsFollowAccount(t *testing.T) {
	s := &Dir{Root: t.TempDir(), Names: new(auth.Normalizer)}
	write := func(name, script string) error {
		home, _ := s.paths(name)
		if err := os.MkdirAll(home, 0o700); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(home, ".dovecot.sieve"), []byte(script), 0o600)
	}
	const sam, info, samuel, other = "sam@example.org", "info@example.org", "samuel@example.net", "other@example.org"
	start := time.Now()
	restore := func(u Restored) func() error {
		return func() error {
			_, err := s.Restore(u)
			return err
		}
	}
	for i, step := range []struct {
		do   func() error
		want map[string]string // all other names have no script
	}{
		{func() error { return write(sam, "first") }, map[string]string{sam: "first"}},
		{func() error { return os.Symlink("sam", s.Root+"/example.org/info") }, map[string]string{sam: "first", info: "first"}},
		{func() error { return s.Rename(sam, samuel, true) }, map[string]string{sam: "first", info: "first", samuel: "first"}},
		{func() error { return s.KeepLinks(samuel, []string{info}) }, map[string]string{info: "first", samuel: "first"}},
		{func() error { return s.Rename(samuel, sam, false) }, map[string]string{sam: "first", info: "first"}},
		{func() error { return s.Remove(sam, "a") }, nil},
		{restore(Restored{Origin: "a", Former: samuel, Name: sam, Aliases: []string{info}}), map[string]string{sam: "first", info: "first"}},
		{func() error { return s.RemoveEach(map[string]string{info: "a", sam: "a"}) }, nil},
		{restore(Restored{Origin: "b", Former: sam, Name: other}), nil},
		{restore(Restored{Origin: "b", Former: sam, Removed: start, Name: other}), nil},
		{restore(Restored{Origin: "a", Former: sam, Name: sam}), map[string]string{sam: "first"}},
		{func() error { return s.Remove(sam, "") }, nil}, // as an earlier version does
		{func() error { return write(sam, "second") }, map[string]string{sam: "second"}},
		{restore(Restored{Origin: "a", Former: sam, Name: other}), map[string]string{sam: "second"}},
		{restore(Restored{Origin: "a", Former: sam, Removed: time.Now().Add(time.Hour), Name: other}), map[string]string{sam: "second"}},
		{restore(Restored{Origin: "a", Former: sam, Removed: start, Name: other}), map[string]string{sam: "second", other: "first"}},
		{func() error { return s.Remove(sam, "b") }, map[string]string{other: "first"}},
		{func() error { return s.Erase(sam) }, map[string]string{other: "first"}},
		{restore(Restored{Origin: "b", Former: sam, Removed: start, Name: sam}), map[string]string{other: "first"}},
		{func() error { return s.Remove("..@example.org", "") }, map[string]string{other: "first"}},
	} {
		if err := step.do(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		for _, name := range []string{sam, info, samuel, other} {
			home, _ := s.paths(name)
			got, _ := os.ReadFile(filepath.Join(home, ".dovecot.sieve"))
			if string(got) != step.want[name] {
				t.Errorf("step %d: %s has the script %q, want %q", i, name, got, step.want[name])
			}
		}
	}
}
