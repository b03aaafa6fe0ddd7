package config

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

// surroundings are the configurations to which a reader may add an example. An example must load
// in one of them. Its own keys take precedence, and its lists of tables replace theirs.
var surroundings = []string{
	``,
	exampleUpstream,
	`[acme]
	domains = ["mail.example.org"]
	directory = "https://acme.example.org/directory"
	accept_terms = true`,
	`[store]
	kind = "postgres"
	postgres = { dsn = "postgres://db.example.org/mail" }`,
	`store.kind = "postgres"`,
	`store.kind = "none"
	cluster = { enabled = true, name = "n1" }
	director.voters = ["n1", "n2", "n3"]
	` + exampleUpstream,
	`[[webhook]]
	name = "crm"
	url = "https://crm.example.org/"
	secret = "whsec_c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2U="
	` + exampleUpstream,
}

const exampleUpstream = "[[upstream]]\nname = 'dovecot'\naddress = 'imap.example.org'\nusers = ['*']\n"

var (
	// placeholder matches the values that only the reader's machine has. They are replaced by
	// a text that is valid for each secret.
	placeholder = regexp.MustCompile(`"(file:[^"]*|env:[^"]*|whsec_\.\.\.)"`)
	tableHeader = regexp.MustCompile(`(?m)^\[\[?([a-z_]+)[a-z0-9_.]*\]`)
)

// manualPages returns README.md and the pages of docs/.
func manualPages(t *testing.T) []string {
	t.Helper()
	pages := []string{"../../README.md"}
	err := filepath.WalkDir("../../docs", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// TestManualExamples loads each configuration example of README.md and docs/.
func TestManualExamples(t *testing.T) {
	examples := 0
	for _, page := range manualPages(t) {
		for _, block := range docstest.Blocks(t, page) {
			if block.Language == "" && hasSection(block.Text) {
				t.Errorf("%s:%d: mark the example as toml", page, block.Line)
			}
			if block.Language != "toml" {
				continue
			}
			examples++
			if err := loadExample(block.Text); err != nil {
				t.Errorf("%s:%d:\n%v", page, block.Line, err)
			}
		}
	}
	if examples == 0 {
		t.Error("the manual has no example")
	}
}

// TestHarmlessExamples checks the lines whose absence shows only in production.
func TestHarmlessExamples(t *testing.T) {
	for _, page := range manualPages(t) {
		for _, block := range docstest.Blocks(t, page) {
			isHAProxy := strings.Contains(block.Text, "mode tcp") && strings.Contains(block.Text, ":993")
			if isHAProxy && !strings.Contains(block.Text, "option redispatch") {
				t.Errorf("%s:%d: without option redispatch, clients fail while a node stops", page, block.Line)
			}
		}
	}
}

// TestWrongExamples shows that the surroundings hide no mistake.
func TestWrongExamples(t *testing.T) {
	for _, example := range []string{
		"[server]\nhost_name = 'mail.example.org'",
		"[imap]\nplaintext_auth = 'sometimes'",
		"[[upstream]]\nname = 'dovecot'\naddress = 'imap.example.org'",
		"watchers = 0",
		"[cluster",
	} {
		if loadExample(example) == nil {
			t.Errorf("this example was loaded:\n%s", example)
		}
	}
}

// hasSection reports whether a text has the header of one of the configuration's tables.
func hasSection(text string) bool {
	for _, header := range tableHeader.FindAllStringSubmatch(text, -1) {
		for field := range reflect.TypeFor[Config]().Fields() {
			if field.Tag.Get("toml") == header[1] {
				return true
			}
		}
	}
	return false
}

// loadExample returns the faults of an example, unless it loads in one of the surroundings.
func loadExample(example string) error {
	example = placeholder.ReplaceAllStringFunc(example, func(value string) string {
		sum := sha256.Sum256([]byte(value)) // different files must have different content
		return `"whsec_` + base64.StdEncoding.EncodeToString(sum[:]) + `"`
	})
	var fewest Faults
	for _, surrounding := range surroundings {
		doc, err := addExample(surrounding, example)
		if err != nil {
			return err
		}
		_, err = Parse("", doc)
		faults, ok := errors.AsType[Faults](err)
		if !ok {
			return err
		}
		if fewest == nil || len(faults) < len(fewest) {
			fewest = faults
		}
	}
	for i := range fewest {
		fewest[i].Line = 0 // not a line of the page
	}
	return fewest
}

// addExample returns a configuration with the keys of both documents. Keys outside of any table
// belong to an [[upstream]].
func addExample(surrounding, example string) ([]byte, error) {
	var tree, added, upstream map[string]any
	err := errors.Join(
		toml.Unmarshal([]byte(surrounding), &tree),
		toml.Unmarshal([]byte(example), &added),
		toml.Unmarshal([]byte(exampleUpstream), &upstream))
	if err != nil {
		return nil, fmt.Errorf("not TOML: %w", err)
	}
	for key, value := range added {
		switch value.(type) {
		case map[string]any, []map[string]any:
		default:
			upstream["upstream"].([]map[string]any)[0][key] = value
			delete(added, key)
			mergeTables(tree, upstream)
		}
	}
	mergeTables(tree, added)
	return toml.Marshal(tree)
}

func mergeTables(into, from map[string]any) {
	for key, value := range from {
		old, wasTable := into[key].(map[string]any)
		table, isTable := value.(map[string]any)
		if wasTable && isTable {
			mergeTables(old, table)
		} else {
			into[key] = value
		}
	}
}
