// Package faults plants bugs in copies of the code, to show that tests notice them.
//
// Each patch in testdata is a bug. Its line "Fails:" names a package of "make test" whose tests must
// fail with it:
//
//	go test ./internal/testsupport/faults -plant -timeout 1h
package faults

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

var patchedFile = regexp.MustCompile(`(?m)^\+\+\+ b/(.+)$`)

// Overlay applies a patch to copies of files of the module in the directory root. It returns a file for
// the flag -overlay of go test, which replaces the files by their copies.
func Overlay(t *testing.T, root, patchFile string) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	patch, err := os.ReadFile(patchFile)
	must(err)
	dir := t.TempDir()
	replace := make(map[string]string)
	for _, match := range patchedFile.FindAllSubmatch(patch, -1) {
		name := string(match[1])
		original, err := filepath.Abs(filepath.Join(root, name))
		must(err)
		text, err := os.ReadFile(original)
		must(err)
		copied := filepath.Join(dir, name)
		must(os.MkdirAll(filepath.Dir(copied), 0o700))
		must(os.WriteFile(copied, text, 0o600))
		replace[original] = copied
	}

	apply := exec.Command("git", "apply")
	apply.Dir = dir
	apply.Stdin = bytes.NewReader(patch)
	if out, err := apply.CombinedOutput(); err != nil {
		t.Fatalf("%s does not apply any more: %v\n%s", patchFile, err, out)
	}

	content, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	overlay := filepath.Join(dir, "overlay.json")
	must(os.WriteFile(overlay, content, 0o600))
	return overlay
}
