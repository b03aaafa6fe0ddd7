package admin

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestReleasedRequests checks that the control socket still knows the requests that the previous release
// sends: after an upgrade or on the way back, the running server and the program may differ.
func TestReleasedRequests(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	requests := NewHandler(&Service{}).(*http.ServeMux)
	for line := range strings.Lines(string(released)) {
		method, path, _ := strings.Cut(strings.TrimSpace(line), " ")
		r := httptest.NewRequest(method, strings.NewReplacer("{", "", "}", "").Replace(path), nil)
		if _, pattern := requests.Handler(r); pattern == "" {
			t.Errorf("missing: %s %s", method, path)
		}
	}
}

// TestOperations checks that each type with the method do or each has a row in the table operations.
func TestOperations(t *testing.T) {
	var rows []string
	for _, h := range operations {
		if h.request != nil {
			rows = append(rows, h.request.Name())
		}
	}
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
		for _, m := range regexp.MustCompile(`(?m)^func \((?:\w+ )?(\w+)\) (?:do|each)\(`).FindAllSubmatch(source, -1) {
			if !slices.Contains(rows, string(m[1])) {
				t.Errorf("%s: the operation %s has no row", file, m[1])
			}
		}
	}
}
