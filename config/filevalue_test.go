package config

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFileValueWithBOM: the byte order mark of an editor on Windows is no part of a secret.
func TestFileValueWithBOM(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("\ufeffsecret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Parse("c", []byte("[[upstream]]\nname = 'u'\naddress = 'localhost'\nusers = ['ada']\n[[watch]]\nusers = ['ada']\npassword = 'file:"+file+"'"))
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Watches[0].Password; got != "secret" {
		t.Errorf("%q", got)
	}
}
