package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAPISettings(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	for doc, want := range map[string]string{
		`api = { listen = ":8994" }`:                                                "",
		`api = { listen = "[::1]:8994", tls = false }`:                              "",
		`api = { listen = ":8994", tls = false }`:                                   "api.tls: false is allowed only",
		"api.listen = ':8994'\ntls.certificates = []":                               "api.tls: needs",
		`api.token = [{ name = "a", secret = "S" }]`:                                "",
		`api.token = [{ name = "a" }]`:                                              "api.token[0].secret",
		`api.token = [{ name = "a", secret = "short" }]`:                            "api.token[0].secret",
		`api.token = [{ secret = "S" }]`:                                            "api.token[0].name",
		`api.token = [{ name = "a", secret = "S" }, { name = "b", secret = "S" }]`:  "api.token[1].secret",
		`api.token = [{ name = "a", secret = "S" }, { name = "a", secret = "S2" }]`: "api.token[1].name",
	} {
		file := filepath.Join(t.TempDir(), "config.toml")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(doc, "S", secret)), 0o600); err != nil {
			t.Fatal(err)
		}
		got := ""
		if _, err := Load(file); err != nil {
			got = err.Error()
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, secret) {
			t.Errorf("%s: got %q, want %q", doc, got, want)
		}
	}
}
