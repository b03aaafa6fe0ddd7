package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFirstLine: editors on Windows add a byte-order mark and CR, which are no part of the secret.
func TestFirstLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("\ufeffsecret\r\nmore\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := firstLine("--password-file", file); err != nil || got != "secret" {
		t.Errorf("%q, %v", got, err)
	}
}
