package admin

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestLookupsUseTheBinding: an operation that asked the store for a name could reach the name's next owner.
func TestLookupsUseTheBinding(t *testing.T) {
	lookup := regexp.MustCompile(`\bs\.Store\.User\(|auth\.Find\w+\(ctx, (\w+\.)+Store,`)
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if lookup.Match(source) {
			t.Errorf("%s looks up a name in the store: use Service.directory", file)
		}
	}
}
