package conventions_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestMutatedFilesExist notices a deleted file at once, although only a release runs the mutants.
func TestMutatedFilesExist(t *testing.T) {
	inRoot(t)
	const rule = "print-mutated: ; @echo $(MUTATED) $(MUTATED_INTEGRATED)"
	makefile, err := os.ReadFile("Makefile") // here, so that go test does not report a cached result
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "make", "--no-print-directory", "--file=-", "print-mutated")
	cmd.Stdin = strings.NewReader(string(makefile) + "\n" + rule + "\n")
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	paths := strings.Fields(string(out))
	if len(paths) == 0 {
		t.Fatal("the Makefile lists no code for mutants")
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			t.Errorf("the Makefile lists code for mutants that is gone: %v", err)
		}
	}
}
