package scriptdir

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/internal/sieve"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// makeTree creates files. A text that begins with "-> " is the target of a link, in which TOP is the
// returned directory. That has the homes below "scripts".
func makeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	top := t.TempDir()
	for name, text := range files {
		path := filepath.Join(top, "scripts", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			must(t, os.Symlink(strings.ReplaceAll(target, "TOP", top), path))
		} else {
			must(t, os.WriteFile(path, []byte(text), 0o600))
		}
	}
	return top
}

// readAll describes each home of a directory in a line.
func readAll(t *testing.T, path string) map[string]string {
	t.Helper()
	dir, err := Open(path)
	must(t, err)
	defer dir.Close()
	homes, err := dir.Homes()
	must(t, err)
	found := make(map[string]string)
	for _, home := range homes {
		s, err := dir.Read(home)
		line := fmt.Sprintf("%v active=%s skipped=%d link=%v", s.Texts, s.Active, len(s.Skipped), home.IsLink)
		if err != nil {
			line = "error"
		}
		found[home.Name] = line
	}
	return found
}

func TestRead(t *testing.T) {
	top := makeTree(t, map[string]string{
		"spam.sieve":                         "site",
		"../secret/sieve/main.sieve":         "secret",
		".removed/old@a.org/1/sieve/x.sieve": "removed",

		"a.org/ann/sieve/main.sieve":  "one",
		"a.org/ann/sieve/..sieve":     "two",
		"a.org/ann/sieve/tmp/x.sieve": "partial",
		"a.org/ann/sieve/link.sieve":  "-> TOP/secret/sieve/main.sieve",
		"a.org/ann/.dovecot.svbin":    "compiled",
		"a.org/ann/.dovecot.sieve":    "-> sieve/main.sieve",
		"a.org/info":                  "-> ann",
		"a.org/gone":                  "-> nobody",
		"b.org/sales":                 "-> TOP/scripts/a.org/ann",
		"c.org":                       "-> b.org",

		"a.org/sieve/.dovecot.sieve":           "by hand",
		"a.org/sieve/sieve/dovecot.orig.sieve": "older",
		"a.org/off/sieve/main.sieve":           "off",
		"a.org/off/.dovecot.sieve":             "-> sieve/deleted.sieve",
		"a.org/new/.dovecot.lda-dupes":         "",
		"local/sieve/main.sieve":               "no domain",

		"a.org/outside":                 "-> TOP/secret",
		"a.org/folder/sieve":            "-> TOP/secret/sieve",
		"a.org/borrow/sieve/main.sieve": "own",
		"a.org/borrow/.dovecot.sieve":   "-> ../ann/sieve/main.sieve",
		"a.org/large/sieve/main.sieve":  strings.Repeat("#", sieve.MaxScriptSize+1),
	})
	must(t, syscall.Mkfifo(filepath.Join(top, "scripts/a.org/off/sieve/pipe.sieve"), 0o600))
	const ann = "map[.:two main:one] active=main skipped=1 link="
	want := map[string]string{
		"ann@a.org":     ann + "false",
		"info@a.org":    ann + "true",
		"sales@b.org":   ann + "true",
		"sales@c.org":   ann + "true",
		"sieve@a.org":   "map[dovecot.orig:older dovecot.orig2:by hand] active=dovecot.orig2 skipped=0 link=false",
		"off@a.org":     "map[main:off] active= skipped=1 link=false",
		"new@a.org":     "map[] active= skipped=0 link=false",
		"local":         "map[main:no domain] active= skipped=0 link=false",
		"outside@a.org": "error",
		"folder@a.org":  "error",
		"borrow@a.org":  "error",
		"large@a.org":   "error",
	}
	if got := readAll(t, filepath.Join(top, "scripts")); !maps.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestOpenRefusesMountPoint(t *testing.T) {
	top := makeTree(t, map[string]string{"lost+found/x": "", ".keep": ""})
	for _, path := range []string{t.TempDir(), filepath.Join(top, "scripts")} {
		if _, err := Open(path); err == nil || !strings.Contains(err.Error(), "mounted") {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestReadScript(t *testing.T) {
	for file, want := range map[string]string{
		"# \xe4\r\nkeep;\n":     "# \xe4\r\nkeep;\n",
		"\ufeffkeep;":           "keep;",
		"\xff\xfek\x00;\x00":    "k;",
		"\xfe\xff\x00k\x00;":    "k;",
		"# a comment\rdiscard;": "# a comment\ndiscard;",
	} {
		if got, err := ReadScript(strings.NewReader(file)); got != want || err != nil {
			t.Errorf("%q: %q, %v; want %q", file, got, err, want)
		}
	}
}

func TestDigestCoversAll(t *testing.T) {
	seen := make(map[string]bool)
	for _, s := range []Scripts{
		{},
		{Texts: map[string]string{"a": "b"}},
		{Texts: map[string]string{"a": "b"}, Active: "a"},
		{Texts: map[string]string{"a": "c"}},
		{Texts: map[string]string{"ab": ""}},
	} {
		if seen[s.Digest()] {
			t.Errorf("%+v has the digest of other scripts", s)
		}
		seen[s.Digest()] = true
	}
}

func TestWriteThenRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "scripts")
	w, err := Create(path)
	must(t, err)
	s := Scripts{Texts: map[string]string{"Büro": "\xe4\r\n", "..": ""}, Active: "Büro"}
	must(t, w.Write("ann@a.org", []string{"info@b.org", "*@a.org"}, s))
	must(t, w.Write("local", nil, s))
	for _, name := range []string{"..@a.org", "a/b@a.org", "ann@..", "@a.org"} {
		if err := w.Write(name, nil, s); err == nil {
			t.Errorf("%s has got a home", name)
		}
	}
	long := Scripts{Texts: map[string]string{strings.Repeat("a", 300): "long", "b": "short"}, Active: "b"}
	if err := w.Write("bob@a.org", nil, long); err == nil {
		t.Error("a name that is too long for a file is not reported")
	}
	must(t, w.Close())

	line := fmt.Sprintf("%v active=Büro skipped=0 link=", s.Texts)
	want := map[string]string{
		"ann@a.org":  line + "false",
		"info@b.org": line + "true",
		"local":      line + "false",
		"bob@a.org":  "map[b:short] active=b skipped=0 link=false",
	}
	if got := readAll(t, path); !maps.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if target, err := os.Readlink(filepath.Join(path, "a.org/ann/.dovecot.sieve")); target != "sieve/Büro.sieve" {
		t.Errorf("Dovecot expects another link than %q, %v", target, err)
	}
	if _, err := Create(path); err == nil {
		t.Error("a directory with homes is used again")
	}
}

func TestPlacesOfTheActiveLink(t *testing.T) {
	const dotDovecot, dotSieve, inner = ".dovecot.sieve", ".sieve", "sieve/dovecot.sieve"
	for _, c := range []struct {
		links  map[string]string
		active string
	}{
		{map[string]string{dotDovecot: "sieve/a.sieve", dotSieve: "sieve/b.sieve"}, "a"},
		{map[string]string{dotSieve: "sieve/b.sieve", inner: "a.sieve"}, "b"},
		{map[string]string{inner: "a.sieve"}, "a"},
		{nil, ""},
	} {
		files := map[string]string{"a.org/ann/sieve/a.sieve": "", "a.org/ann/sieve/b.sieve": ""}
		for link, target := range c.links {
			files["a.org/ann/"+link] = "-> " + target
		}
		got := readAll(t, filepath.Join(makeTree(t, files), "scripts"))["ann@a.org"]
		if !strings.HasPrefix(got, "map[a: b:] active="+c.active+" ") {
			t.Errorf("%v: got %q", c.links, got)
		}
	}
}

func TestInactiveScriptNamedDovecotStaysInactive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scripts")
	w, err := Create(path)
	must(t, err)
	must(t, w.Write("ann@a.org", nil, Scripts{Texts: map[string]string{"dovecot": "x"}, Settings: "keep;"}))
	must(t, w.Close())
	if got := readAll(t, path)["ann@a.org"]; got != "map[dovecot:x] active= skipped=0 link=false" {
		t.Errorf("got %q", got)
	}
}
