package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLongFileNames(t *testing.T) {
	folder := t.TempDir()
	russian := strings.Repeat("Договоры/", 6)
	for name, want := range map[string]bool{
		"..":                               false,
		strings.Repeat("a", maxFileName):   false,
		strings.Repeat("a", maxFileName+1): true,
		russian + "1":                      true,
		russian + "2":                      true,
	} {
		file, shortened := fileName(name)
		if shortened != want {
			t.Errorf("%s: got shortened = %t", name, shortened)
		}
		if err := os.Mkdir(filepath.Join(folder, file), 0o700); err != nil { // also if two names are the same
			t.Error(err)
		}
	}
}
