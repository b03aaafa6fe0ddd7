package userlist

import "testing"

func TestExpand(t *testing.T) {
	for value, want := range map[string]string{
		"imap1": "imap1", "%u": "Ada@Example.org", "%n*proxy": "Ada*proxy", "imap.%Ld": "imap.example.org", "%Un%%": "ADA%", "": "",
		"%{user}": "Ada@Example.org", "%{user|username|upper}*proxy": "ADA*proxy", "imap.%{user | domain | lower}": "imap.example.org",
		"%{home}": "!", "%{user|md5}": "!", "%{user": "!", "%L": "!",
		"%h": "!", "100%": "!", "%Lx": "!",
	} {
		got, err := expand(value, "Ada@Example.org")
		if err != nil {
			got = "!"
		}
		if got != want {
			t.Errorf("%q: %q, %v; want %q", value, got, err, want)
		}
	}
}
