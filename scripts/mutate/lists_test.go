package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestListedCodeExists notices a deleted file at once, although only a release runs the mutants.
func TestListedCodeExists(t *testing.T) {
	for _, name := range []string{"critical.txt", "integrated.txt"} {
		list, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(list)) {
			if strings.HasPrefix(line, "#") {
				continue
			}
			_, err := os.Stat(filepath.Join("..", "..", strings.TrimSpace(line)))
			if err != nil {
				t.Errorf("%s lists code that is gone: %v", name, err)
			}
		}
	}
}
