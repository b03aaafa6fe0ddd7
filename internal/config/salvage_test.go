package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestServerPaths(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "config.toml")
	if _, _, err := ServerPaths(file); err == nil {
		t.Error("a missing file has paths")
	}
	t.Setenv("DATA", "/from/env")
	t.Setenv("SOCKET", "s")
	for text, want := range map[string]string{
		"[server]\ndata_dir = 'env:DATA'\ncontrol_socket = 'env:SOCKET'\n=": "/from/env/s",
		"\ufeff[server]\r\ndata_dir = '/notepad'\r\n=":                      "/notepad/control.sock",
		"nonsense": "/var/lib/imapd/control.sock",
		"[auth]\n[auth]\n[server] # here\ntypo = \ndata_dir = 'data'\n": dir + "/data/control.sock",
		"server.control_socket = '/run/s'\n[imap]\nmax_per_usr = 5":     "/run/s",
		"server = { data_dir = '/a', control_socket = 'b' }\n=":         "/a/b",
		"[server]\ndata_dir = '/a'\n[[listen]]\ndata_dir = '/other'":    "/a/control.sock",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, got, err := ServerPaths(file); err != nil || got != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
	for _, key := range []string{"data_dir", "control_socket"} {
		if err := os.WriteFile(file, []byte("server."+key+" = 'env:STARLING_UNSET'"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, got, err := ServerPaths(file); err == nil {
			t.Errorf("%s from an unset variable gives %s", key, got)
		}
	}
}
