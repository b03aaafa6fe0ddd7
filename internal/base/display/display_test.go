package display

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
)

// onTerminal returns what a terminal gets if text is written in two parts.
func onTerminal(t *testing.T, text string, cut int) string {
	t.Helper()
	var shown strings.Builder
	terminal := &Terminal{Raw: &shown}
	for _, part := range []string{text[:cut], text[cut:]} {
		if n, err := terminal.Write([]byte(part)); n != len(part) || err != nil {
			t.Fatalf("Write(%q) = %d, %v", part, n, err)
		}
	}
	return shown.String()
}

func TestTerminal(t *testing.T) {
	for text, want := range map[string]string{
		"Grüße\t😀\r\nb\n":     "Grüße\t😀\r\nb\n",
		"a\x1b[8m\x07\x7f\n":  `a\u001b[8m\u0007\u007f` + "\n",
		"true\rfalse\r\r\n":   `true\u000dfalse\u000d` + "\r\n",
		"\u009b2J\u202ea\n":   `\u009b2J\u202ea` + "\n",
		"\x9b2J \xc3\xc2\x9b": "\ufffd2J \ufffd" + `\u009b`,
	} {
		for cut := range len(text) {
			if got := onTerminal(t, text, cut); got != want {
				t.Errorf("%q, cut at %d: got %q, want %q", text, cut, got, want)
			}
		}
	}
}

func TestTerminalKeepsJSONValues(t *testing.T) {
	const value = "a\x1b\u009b\u202e\\\u2028\x7f"
	encoded, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal([]byte(onTerminal(t, string(encoded), 0)), &got); err != nil || got != value {
		t.Errorf("got %q, %v; want %q", got, err, value)
	}
}

func TestShellWord(t *testing.T) {
	for _, name := range []string{"", "a b", "$(echo x)", "`echo x`", "o'brien@example.org", `a"b\`, "a;echo", "*", "~", "#a", "{a,b}"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+ShellWord(name)).Output()
		if err != nil || string(out) != "["+name+"]" {
			t.Errorf("%q: the shell reads %s, %v", name, out, err)
		}
	}
	for _, name := range []string{"zoë+a@example.org", "10.0.0.1:143", "/var/lib/a_b-c"} {
		if got := ShellWord(name); got != name {
			t.Errorf("%q needs no quotes, got %s", name, got)
		}
	}
}

func TestIsInert(t *testing.T) {
	for name, want := range map[string]bool{
		"Sent Items": true, "[Gmail]/Entwürfe": true, "o'brien@example.org": true, "#shared/2025": true,
		"a$(b)": false, "a`b`": false, "a;b": false, "R&D": false, "a|b": false, "a>b": false,
		"=(b)": false, "*(e:b:)": false, "a!!": false, "a\nb": false, "a\x1b": false,
	} {
		if IsInert(name) != want {
			t.Errorf("IsInert(%q) is not %v", name, want)
		}
	}
}
