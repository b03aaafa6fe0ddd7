package faults

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var plant = flag.Bool("plant", false, "run the tests with each of the planted faults")

// root is the module's directory.
const root = "../../.."

var (
	failsLine  = regexp.MustCompile(`(?m)^Fails: (\S+)$`)
	failedTest = regexp.MustCompile(`(?m)^ *--- FAIL: (\S+)`)
)

// TestPlantedFaults runs the tests of "make test" with each patch. Without the flag -plant, it only
// checks that the patches apply.
func TestPlantedFaults(t *testing.T) {
	patches, err := filepath.Glob("testdata/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatal("no patches", err)
	}
	for _, path := range patches {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".patch"), func(t *testing.T) {
			overlay := Overlay(t, root, path)
			patch, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			fails := failsLine.FindSubmatch(patch)
			if fails == nil {
				t.Fatal(`the patch has no line "Fails: PACKAGE"`)
			}
			if !*plant {
				return
			}

			test := exec.Command("go", "test", "-overlay", overlay, "-vet=off", "-failfast", "-count=1", string(fails[1]))
			test.Dir = root
			test.Env = append(os.Environ(), "STARLING_E2E=", "RAPID_SEED=1", "RAPID_NOFAILFILE=true")
			out, _ := test.CombinedOutput() // a compiler's error must not count
			failed := failedTest.FindAllSubmatch(out, -1)
			if failed == nil {
				t.Fatalf("no test of %s fails:\n%.2000s", fails[1], out)
			}
			t.Logf("found by %s", failed[len(failed)-1][1])
		})
	}
}
