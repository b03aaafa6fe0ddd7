package userlist

import (
	"encoding/csv"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/auth"
)

// TestExportedNames: any names that the store can have are read back unchanged, and no cell of the
// CSV is a formula.
func TestExportedNames(t *testing.T) {
	name := rapid.StringMatching(`(smtp:|mailto:|total)?[-a=+@#',;|:<>"\[{、]{1,4}(@x)?`)
	rapid.Check(t, func(t *rapid.T) {
		u := auth.ListedUser{Name: name.Draw(t, "name"), Aliases: rapid.SliceOfN(name, 0, 3).Draw(t, "aliases"), Admin: new(false)}
		var text strings.Builder
		if err := WriteCSV(&text, []auth.ListedUser{u}); err != nil {
			t.Fatal(err)
		}
		got, err := Read(strings.NewReader(text.String()), Options{})
		if err != nil || got.Typed || got.Users[0].Name != u.Name || !slices.Equal(got.Users[0].Aliases, u.Aliases) {
			t.Fatalf("%s was read as %+v: %v", &text, got, err)
		}
		rows, _ := csv.NewReader(strings.NewReader(text.String())).ReadAll()
		if slices.ContainsFunc(rows[1], func(cell string) bool { return strings.IndexAny(cell, "=+-@") == 0 }) {
			t.Fatalf("a formula in %s", &text)
		}

		text.Reset()
		if err := WritePasswdFile(&text, []auth.ListedUser{u}); err != nil {
			return // the format has no room for the name
		}
		got, err = Read(strings.NewReader(text.String()), Options{})
		if err != nil || got.Users[0].Name != u.Name {
			t.Fatalf("%s was read as %+v: %v", &text, got, err)
		}
	})
}

func TestTypedAliases(t *testing.T) {
	for cell, want := range map[string]string{
		"a@x;b@x|c@x":           "a@x b@x c@x",
		"Ann Roe <a@x>, b@x":    "a@x b@x",
		"mailto:a@x X500:/o=ab": "mailto:a@x", // for the import to refuse
		"'tis@x '#c@x":          "'tis@x #c@x",
	} {
		got, err := Read(strings.NewReader("name\taliases\nada\t"+cell), Options{})
		if err != nil || !got.Typed || strings.Join(got.Users[0].Aliases, " ") != want {
			t.Errorf("%s: %+v, %v", cell, got, err)
		}
	}
}

func TestListInCodeBlock(t *testing.T) {
	got, err := Read(strings.NewReader("```csv\nname,admin\nada,no\n```\n"), Options{})
	if err != nil || len(got.Users) != 1 {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestListLimits: lists that would need many times their size in memory are refused.
func TestListLimits(t *testing.T) {
	manyAliases := "ada," + strings.Repeat("a ", 400_000) + "\n"
	for want, text := range map[string]string{
		"more than 4000000 lines":   strings.Repeat("\n", 4_000_001),
		"line 2 is longer":          "name\n" + strings.Repeat(",", 2<<20),
		"more than 2000000 aliases": "name,aliases\n" + strings.Repeat(manyAliases, 6),
		"it is longer":              `[{"name": [` + strings.Repeat("1,", 1<<20) + `1]}]`,
	} {
		if _, err := Read(strings.NewReader(text), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %.100v, want %q", err, want)
		}
	}
}

// TestScanOfLargeSource has the counts of a passwd-file of 64 MiB with short lines.
func TestScanOfLargeSource(t *testing.T) {
	l := &reading{visit: func(auth.ListedUser) {}}
	user := Entry{Fields: make([][2]string, 6)}
	for range (64 << 20) / 40 {
		l.keep(user)
	}
	if l.tooLarge != nil {
		t.Error(l.tooLarge)
	}
}
