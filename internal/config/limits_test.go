package config

import (
	"os"
	"strings"
	"testing"
)

func TestLimitsOfDocument(t *testing.T) {
	const n = 100_000
	repeat := strings.Repeat
	for _, c := range []struct{ doc, want string }{
		{"a = " + repeat("[", n), "nested"},
		{"\na = " + repeat("{a=", n), "config.toml:2"},
		{repeat("a.", n) + "a = 1", "nested"},
		{"[" + repeat(`"a".`, n) + "a]", "nested"},
		{"a = " + repeat("{a.a.a.a.a.a=", 4), "nested"},
		{`a = """\"""" ` + "\nb = " + repeat("[", n), "nested"},
		{`a = '\' ` + "\nb = " + repeat("[", n), "nested"},
		{"[" + repeat("a", n) + "]", "a key is longer"},
		{`"` + repeat("a", n) + `" = 1`, "a key is longer"},
		{repeat("[[upstream]]\n", n), "more than 20000 tables"},
		{"upstream = [" + repeat("1,", n) + "]", "more than 20000 elements"},
		{"a = [" + repeat("1,", 11*n) + "]", "more than 1000000 elements"},
		{repeat("a=1\n", 3*n), "more than 250000 keys"},
		{repeat("\n", maxTokens+1), "outside of strings"},
		{repeat("#", maxDocument+1), "larger than"},
	} {
		if _, err := Parse("config.toml", []byte(c.doc)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.30q: error %.100v, want %q", c.doc, err, c.want)
		}
	}
}

// TestLimitsSpareOrdinaryDocuments: brackets and dots in strings, comments and long lists do not count.
func TestLimitsSpareOrdinaryDocuments(t *testing.T) {
	noise := strings.Repeat("[{.=", 100)
	doc := "# " + noise + "\na.b = \"\\\"" + noise + "\"\nc = ['" + noise + "']\nd = '''\n'" + noise + "'''\n" +
		"e = [" + strings.Repeat("1.5, [{ f.g = 1 }], ", 100) + "]\n" + strings.Repeat("[[h.i]]\n", 100)
	if fault := checkLimits("config.toml", doc); fault != nil {
		t.Error(fault)
	}
}

func TestLimitsSpareLongListOfUsers(t *testing.T) {
	users := strings.Repeat("    'firstname.lastname123456@department.example.org', # a comment\n", 500_000)
	if fault := checkLimits("config.toml", "[[upstream]]\nusers = [\n"+users+"]"); fault != nil {
		t.Error(fault)
	}
}

func TestEndlessFiles(t *testing.T) {
	const endless = "/dev/zero"
	if _, err := os.Stat(endless); err != nil {
		t.Skip(err)
	}
	_, loadErr := Load(endless)
	_, _, pathsErr := ServerPaths(endless)
	_, valueErr := Parse("config.toml", []byte(`server.hostname = "file:`+endless+`"`))
	for i, err := range []error{loadErr, pathsErr, valueErr} {
		if err == nil || !strings.Contains(err.Error(), "large") {
			t.Errorf("reader %d: %v", i, err)
		}
	}
}
