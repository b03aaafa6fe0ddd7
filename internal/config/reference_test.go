package config

import (
	"flag"
	"fmt"
	"net/netip"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/BurntSushi/toml"
	"github.com/google/go-cmp/cmp"
)

const referencePage = "../../docs/reference/settings.md"

var update = flag.Bool("update", false, "write docs/reference/settings.md")

// TestReference checks that the reference page is generated from the current fields.
func TestReference(t *testing.T) {
	want := writeReference(t)
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, string(page)); diff != "" {
		t.Errorf("run make reference (-want +got):\n%s", diff)
	}
}

// everyTable has one table in each list of tables, with few keys. It also turns ACME on, which no
// reload does.
const everyTable = `
listen = [{ address = ":143", protocol = "imap" }]
tls.certificates = [{ cert = "a.crt", key = "a.key" }]
imap.id = [{ name = "vendor" }]
mailboxes.default = [{ name = "Notes" }]
auth.source = [{ name = "shop", kind = "http", url = "https://example.org", headers = [{ name = "X-A", value = "a" }] }]
store = { kind = "postgres", shards = [{ name = "a", dsn = "dbname=a" }] }
upstream = [{ name = "mail", address = "imap.example.org", users = ["*"] }]
watch = [{ users = ["ann"], password = "sesame" }]
acme = { domains = ["example.org"], directory = "https://example.org", accept_terms = true }
api = { listen = ":8994", token = [{ name = "panel", secret = "0123456789abcdef0123456789abcdef" }] }

[[webhook]]
name = "crm"
url = "https://example.org"
secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
headers = [{ name = "X-A", value = "a" }]
`

// referenceEntries returns the text under each heading of the page, by the path of its key or table.
func referenceEntries(t *testing.T) map[string]string {
	entries := make(map[string]string)
	for _, section := range strings.Split(writeReference(t), "\n##")[1:] {
		heading, text, _ := strings.Cut(section, "\n")
		entries[strings.Trim(heading, "# `[]")] = text
	}
	return entries
}

// TestReferenceDefaults checks that each key is on the page, with the value that it gets if a file
// leaves it out, and that a file cannot leave out a required key.
func TestReferenceDefaults(t *testing.T) {
	entries := referenceEntries(t)
	index := regexp.MustCompile(`\[\d+\]`)
	for _, k := range keysOf(t, parseEveryTable(t)) {
		if entries[index.ReplaceAllString(k.path, "")] == "" {
			t.Errorf("%s is missing", k.path)
		}
	}
	statedDefault := regexp.MustCompile("\nDefault: `(.*?)`")
	var allDefaults strings.Builder
	for path, text := range entries {
		c, err := parseWithout(t, path)
		if strings.Contains(text, "\nRequired.") && err == nil {
			t.Errorf("%s is not required", path)
		}
		stated := statedDefault.FindStringSubmatch(text)
		if stated == nil {
			continue
		}
		if !isInList(path) {
			fmt.Fprintf(&allDefaults, "%s = %s\n", path, stated[1])
			continue
		}
		if err != nil {
			continue // another key would have to take its place
		}
		if got := inlineTOML(fieldAt(c, path)); got != stated[1] {
			t.Errorf("the default of %s is %s, not %s", path, got, stated[1])
		}
	}
	c, err := Parse("settings.md", []byte(allDefaults.String()))
	if err != nil {
		t.Fatal(err)
	}
	c.IMAP.PeerWriteTimeout = Default().IMAP.PeerWriteTimeout // the page states this default in words
	c.IMAP.ExplicitMaxLine = 0
	c.IMAP.ExplicitMaxCommand = 0
	if diff := cmp.Diff(Default(), c, cmp.Comparer(samePrefix)); diff != "" {
		t.Errorf("not the defaults (-default +page):\n%s", diff)
	}
}

// TestReferenceReloads changes each key, and compares the outcome of a reload with the page.
func TestReferenceReloads(t *testing.T) {
	for path, text := range referenceEntries(t) {
		old, next := parseEveryTable(t), parseEveryTable(t)
		field := fieldAt(next, path)
		switch field.Kind() {
		case reflect.Struct:
			continue
		case reflect.Slice:
			field.Set(reflect.Append(field, reflect.Zero(field.Type().Elem())))
		case reflect.String:
			fieldAt(old, path).SetString("password=" + field.String()) // a secret that appears needs a restart
			field.SetString("password=" + field.String() + "x")
		case reflect.Bool:
			field.SetBool(!field.Bool())
		default:
			field.SetInt(field.Int() + 1)
		}
		reload, _ := Diff(old, next)
		want := appliedByRestart
		if len(reload) > 0 {
			want = appliedByReload
		}
		if !strings.Contains(text, want) {
			t.Errorf("the page does not say of %s: %s", path, want)
		}
	}
}

func parseEveryTable(t *testing.T) *Config {
	t.Helper()
	c, err := Parse("everyTable", []byte(everyTable))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// parseWithout parses everyTable without one key.
func parseWithout(t *testing.T, path string) (*Config, error) {
	t.Helper()
	var tree map[string]any
	if err := toml.Unmarshal([]byte(everyTable), &tree); err != nil {
		t.Fatal(err)
	}
	deleteKey(tree, path)
	doc, err := toml.Marshal(tree)
	if err != nil {
		t.Fatal(err)
	}
	return Parse("everyTable", doc)
}

func deleteKey(tree any, path string) {
	switch tree := tree.(type) {
	case []any:
		deleteKey(tree[0], path)
	case []map[string]any:
		deleteKey(tree[0], path)
	case map[string]any:
		name, rest, isNested := strings.Cut(path, ".")
		if isNested {
			deleteKey(tree[name], rest)
		} else {
			delete(tree, name)
		}
	}
}

// fieldAt returns the field of a key. In a list of tables, it takes the first table.
func fieldAt(c *Config, path string) reflect.Value {
	v := reflect.ValueOf(c).Elem()
	for name := range strings.SplitSeq(path, ".") {
		if v.Kind() == reflect.Slice {
			v = v.Index(0)
		}
		v = v.FieldByIndex(fieldsOf(v.Type())[name].Index)
	}
	return v
}

// isInList reports whether a key belongs to a list of tables.
func isInList(path string) bool {
	table := reflect.TypeFor[Config]()
	for name := range strings.SplitSeq(path, ".") {
		if table.Kind() == reflect.Slice {
			return true
		}
		table = fieldsOf(table)[name].Type
	}
	return false
}

// A key is a single value in a Config.
type key struct {
	path  string
	value reflect.Value
	tag   reflect.StructTag
}

// keysOf lists all single values of a Config, including those in the elements of lists. In these
// elements it leaves out empty fields.
func keysOf(t *testing.T, c *Config) []key {
	var list []key
	var walk func(path string, v reflect.Value, tag reflect.StructTag, inList bool)
	walk = func(path string, v reflect.Value, tag reflect.StructTag, inList bool) {
		switch v.Interface().(type) {
		case Size, Count, time.Duration, string, int, bool, netip.Prefix:
			list = append(list, key{path, v, tag})
			return
		}
		switch v.Kind() {
		case reflect.Struct:
			for f := range v.Type().Fields() {
				name := f.Tag.Get("toml")
				if name == "" {
					t.Fatalf("%s.%s has no key", v.Type(), f.Name)
				}
				if !hasKey(f) || inList && v.FieldByIndex(f.Index).IsZero() {
					continue
				}
				walk(join(path, name), v.FieldByIndex(f.Index), f.Tag, inList)
			}
		case reflect.Slice:
			if v.Len() == 0 {
				list = append(list, key{path, v, tag})
			}
			for i := range v.Len() {
				walk(fmt.Sprintf("%s[%d]", path, i), v.Index(i), "", true)
			}
		default:
			t.Fatalf("%s: a field of type %s", path, v.Type())
		}
	}
	walk("", reflect.ValueOf(c).Elem(), "", false)
	return list
}

func samePrefix(a, b netip.Prefix) bool { return a == b }
