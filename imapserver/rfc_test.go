package imapserver_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	rfcHeading = regexp.MustCompile(`^## RFC (\d+):`)
	rfcRow     = regexp.MustCompile(`^\| ([0-9][0-9A-Z., ]*) \| [A-Za-z]`)
	// A citation may be broken across the lines of a comment.
	rfcCited   = regexp.MustCompile(`RFC\s+(\d+)((?:\s+§[0-9A-Z][0-9.]*(?:,| and| to)?)*)`)
	rfcSection = regexp.MustCompile(`§([0-9A-Z][0-9.]*)`)
	commentEnd = regexp.MustCompile(`\n\s*//[ \t]*`)
)

// readRFCs returns the sections of each RFC listed in docs/reference/rfc.md. The section "" is the whole RFC.
func readRFCs(t *testing.T) map[string]map[string]bool {
	t.Helper()
	b, err := os.ReadFile("../docs/reference/rfc.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]map[string]bool{}
	rfc := ""
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, "## ") {
			rfc = ""
			if m := rfcHeading.FindStringSubmatch(line); m != nil {
				rfc = m[1]
				if listed[rfc] != nil {
					t.Errorf("RFC %s has two headings", rfc)
				}
				listed[rfc] = map[string]bool{}
			}
			continue
		}
		m := rfcRow.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		for name := range strings.SplitSeq(m[1], ", ") {
			switch {
			case rfc == "": // a table of whole RFCs
				listed[name] = map[string]bool{"": true}
			case listed[rfc][name]:
				t.Errorf("RFC %s §%s is listed twice", rfc, name)
			default:
				listed[rfc][name] = true
			}
		}
	}
	return listed
}

// covered reports whether a section, a section that contains it, or the whole RFC is listed.
func covered(sections map[string]bool, s string) bool {
	for {
		if sections[s] {
			return true
		}
		i := strings.LastIndexByte(s, '.')
		if i < 0 {
			return sections[""]
		}
		s = s[:i]
	}
}

// TestCitedSectionsAreListed shows that docs/reference/rfc.md lists each section that the code cites.
func TestCitedSectionsAreListed(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	listed := readRFCs(t)
	if len(listed) < 80 || len(listed["9051"]) < 30 {
		t.Fatalf("docs/reference/rfc.md could not be read: %d RFCs", len(listed))
	}
	cited := map[string]bool{}
	const roots = `imapserver mailbox msn quota internal/admin internal/auth internal/format internal/lmtp
		internal/mailstore internal/network/clientconn internal/proxy/imapclient internal/proxy/upstream
		internal/tracker internal/transfer`
	for root := range strings.FieldsSeq(roots) {
		err := filepath.WalkDir(filepath.Join("..", root), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || filepath.Ext(path) != ".go" {
				return err
			}
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text := commentEnd.ReplaceAllString(string(b), " ")
			for _, m := range rfcCited.FindAllStringSubmatch(text, -1) {
				rfc := m[1]
				cited[rfc] = true
				if listed[rfc] == nil {
					t.Errorf("%s cites RFC %s: add it to docs/reference/rfc.md", path, rfc)
					continue
				}
				for _, s := range rfcSection.FindAllStringSubmatch(m[2], -1) {
					if section := strings.TrimRight(s[1], "."); !covered(listed[rfc], section) {
						t.Errorf("%s cites RFC %s §%s: add it to docs/reference/rfc.md", path, rfc, section)
					}
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(cited) < 30 {
		t.Errorf("only %d RFCs are cited: %v", len(cited), slices.Sorted(maps.Keys(cited)))
	}
}
