package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// TestKeepChanged changes, removes and adds lines of a package below the root of a repository.
func TestKeepChanged(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	root := t.TempDir()
	pkg := &goPackage{Dir: filepath.Join(root, "p")}
	if err := os.Mkdir(pkg.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	git := func(args ...string) {
		t.Helper()
		cmd := exec.Command("git", args...)
		cmd.Dir = root
		cmd.Env = []string{"GIT_CONFIG_NOSYSTEM=1"}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v: %s", args, err, out)
		}
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(pkg.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("changed.go", "a\nb\nc\nd\ne\n")
	write("same.go", "a\nb\nc\nd\ne\nf\n")
	git("init")
	git("add", ".")
	git("-c", "user.name=Ada", "-c", "user.email=ada@example.org", "commit", "-m", "Release")
	write("changed.go", "a\nB\nc\ne\nF\nG\n")

	for _, file := range []string{"changed.go", "same.go"} {
		for line := range 7 {
			pkg.mutants = append(pkg.mutants, mutant{file: file, line: line + 1})
		}
	}
	if err := keepChanged(t.Context(), []*goPackage{pkg}, "HEAD"); err != nil {
		t.Fatal(err)
	}
	var kept []sourceLine
	for _, m := range pkg.mutants {
		kept = append(kept, sourceLine{m.file, m.line})
	}
	want := []sourceLine{{"changed.go", 2}, {"changed.go", 5}, {"changed.go", 6}}
	if !slices.Equal(kept, want) {
		t.Errorf("got %v, want %v", kept, want)
	}
	if keepChanged(t.Context(), []*goPackage{pkg}, "no-such-commit") == nil {
		t.Error("an unknown commit is accepted")
	}
}
