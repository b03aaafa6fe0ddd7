package config

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestFileValues: the encoding of a file is no part of its value, nor are the comments in a list.
func TestFileValues(t *testing.T) {
	folder := t.TempDir()
	password, users := filepath.Join(folder, "password"), filepath.Join(folder, "users")
	for _, saved := range [][2]string{
		{"a #1\n", "ada, b#b\n"},
		{"\ufeffa #1\r\n", "\ufeff# carl, dora\r\nada # eve\r\n\r\n#fred\r\nb#b"},
		{"\xff\xfea\x00 \x00#\x001\x00\r\x00\n\x00", "\xff\xfea\x00d\x00a\x00\r\x00b\x00#\x00b\x00"},
	} {
		for i, file := range []string{password, users} {
			if err := os.WriteFile(file, []byte(saved[i]), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Parse("c", []byte("[[upstream]]\nname = 'u'\naddress = 'localhost'\nusers = 'file:"+users+"'\n[[watch]]\nusers = ['ada']\npassword = 'file:"+password+"'"))
		if err != nil {
			t.Fatal(err)
		}
		if got, list := c.Watches[0].Password, c.Upstreams[0].Users; got != "a #1" || !slices.Equal(list, []string{"ada", "b#b"}) {
			t.Errorf("%q gives %q and %q", saved, got, list)
		}
	}
}
