package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

var listsOfTwo = []string{
	"ada o'bob", "ada,o'bob", "ada; o'bob;", "ada\no'bob\n", "ada\u00a0o'bob", "# staff\nada # Carl's wife\no'bob",
	`["ada", "o'bob"]`, "# staff\n[\n  'ada', # first\n  \"o'bob\",\n]\n", `[ada, o'bob]`, `("ada" "o'bob")`, `{ada,o'bob}`,
	`"ada";"o'bob"`, `"ada, o'bob"`, `"[\"ada\", \"o'bob\"]"`, "- ada\n- \"o'bob\"\n", "\u200bada, o'bob\u200e",
}

func TestListForms(t *testing.T) {
	for _, text := range listsOfTwo {
		if got, err := parseList(text, false); err != nil || !slices.Equal(got, []string{"ada", "o'bob"}) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for _, c := range []struct {
		text      string
		hasSpaces bool
		want      []string
	}{
		{"[]", false, nil},
		{"ada_example.net#EXT#@example.org", false, []string{"ada_example.net#EXT#@example.org"}},
		{"AAAA= BBB==", false, []string{"AAAA=", "BBB=="}},
		{"[::1]", false, []string{"[::1]"}},
		{"[::1]:7946, [::2]", false, []string{"[::1]:7946", "[::2]"}},
		{`["[::1]:7946"]`, false, []string{"[::1]:7946"}},
		{"[10.0.0.1]", false, []string{"10.0.0.1"}},
		{"INBOX, [Gmail]/Sent Mail # old", true, []string{"INBOX", "[Gmail]/Sent Mail"}},
		{"'INBOX', Sent Items # old", true, []string{"INBOX", "Sent Items"}},
		{`"Sent Items"`, true, []string{"Sent Items"}},
		{`"INBOX, Sent Items"`, true, []string{"INBOX", "Sent Items"}},
		{`["a, #b"]`, true, []string{"a, #b"}},
		{"sh -c 'cat; true'", true, []string{"sh", "-c", "cat; true"}},
		{"pdftotext - -", true, []string{"pdftotext", "-", "-"}},
	} {
		if got, err := parseList(c.text, c.hasSpaces); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%q: %q, %v", c.text, got, err)
		}
	}
	for _, text := range []string{`["ada", "bob"`, `[ada, bob`, `ada, bob]`, `"ada`, `'ada`, `ada"`, `ada'`, `"ada""bob"`, `“ada”, “bob”`,
		`users = ada`, `USERS=*@a.org,*@b.org`, `export USERS=ada`, `users=*@a.org`, `*@a.org#old`,
		`USERS="ada"`, `Ada <ada@example.org>; Bob <bob@example.org>`, `{"users": ["ada"]}`} {
		if got, err := parseList(text, false); err == nil {
			t.Errorf("%q is read as %q", text, got)
		}
	}
}

func TestListsFromEnvironment(t *testing.T) {
	const upstream = "[[upstream]]\nname = 'u'\naddress = 'localhost'\nusers = "
	t.Setenv("USERS", `["ada"; "bob"]`)
	for value, want := range map[string][]string{`"env:USERS"`: {"ada", "bob"}, `["eve", "env:USERS"]`: {"eve", "ada", "bob"}} {
		c, err := Parse("c", []byte(upstream+value))
		if err != nil || !slices.Equal(c.Upstreams[0].Users, want) {
			t.Errorf("%s: %v", value, err)
		}
	}
	t.Setenv("USERS", `["ada`)
	for _, value := range []string{`"env:USERS"`, `["env:USERS"]`} {
		if _, err := Parse("c", []byte(upstream+value)); err == nil || !strings.Contains(err.Error(), "c:4: upstream[0].users: env:USERS: ") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

// TestEmptyListLiftsNoRestriction: only an explicit empty list means all names.
func TestEmptyListLiftsNoRestriction(t *testing.T) {
	const source = "[[auth.source]]\nname = 's'\nkind = 'passwd-file'\nfile = '/users'\nusers = "
	path := filepath.Join(t.TempDir(), "list")
	for content, valid := range map[string]bool{"": false, "# none\n": false, `""`: false, "# all\n[]\n": true} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, value := range []string{"'file:" + path + "'", "['file:" + path + "']"} {
			if _, err := Parse("c", []byte(source+value)); (err == nil) != valid {
				t.Errorf("%s with %q: %v", value, content, err)
			}
		}
	}
}

func TestConfigurationInUTF16(t *testing.T) {
	path := filepath.Join(t.TempDir(), "config.toml")
	text := "[server]\r\nhostname = 'mail.example.org'\r\n[store.postgres]\r\ndsn = 'postgres://u:secret@localhost/mail'\r\n"
	doc, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes([]byte(text))
	if err := os.WriteFile(path, doc, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	c, err := Load(path)
	if err != nil || c.Server.Hostname != "mail.example.org" {
		t.Fatal(err)
	}
	if found := Exposed(path); len(found) != 1 || found[0].Line != 4 {
		t.Errorf("exposed secrets: %v", found)
	}
	if err := Locate(path, Faults{{File: "server.hostname", Problem: "wrong"}}); !strings.Contains(err.Error(), ":2: ") {
		t.Error(err)
	}
}

func FuzzParseList(f *testing.F) {
	for _, text := range listsOfTwo {
		f.Add(text, false)
		f.Add(text, true)
	}
	f.Fuzz(func(t *testing.T, text string, hasSpaces bool) {
		items, err := parseList(text, hasSpaces)
		if err != nil && items != nil || len(items) > len(text) {
			t.Errorf("%q, %v", items, err)
		}
	})
}
