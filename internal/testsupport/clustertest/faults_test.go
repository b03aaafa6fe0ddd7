package clustertest

import (
	"flag"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/faults"
)

var plant = flag.Bool("plant", false, "run the simulation with each of the planted faults (TestPlantedFaults)")

// root is the module's directory.
const root = "../../.."

// TestPlantedFaults shows that the simulation finds the faults for which it was built. Each patch
// in testdata/faults removes one safeguard from the code that keeps clients and the durable group
// up to date. With the patch, at least one seed must fail. Without the flag -plant, the test only
// checks that the patches apply.
func TestPlantedFaults(t *testing.T) {
	patches, err := filepath.Glob("testdata/faults/*.patch")
	if err != nil || len(patches) == 0 {
		t.Fatal("no patches", err)
	}
	for _, path := range patches {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".patch"), func(t *testing.T) {
			overlay := faults.Overlay(t, root, path)
			if !*plant {
				return
			}
			const most = 5000
			cmd := exec.Command("go", "test", "-overlay", overlay, "./internal/testsupport/clustertest", "-run", "TestSeeds", "-count", "1", "-timeout", "1h",
				"-failures", "1", "-seeds", strconv.Itoa(most), "-first", strconv.FormatUint(*first, 10))
			cmd.Dir = root
			out, err := cmd.CombinedOutput()
			found := regexp.MustCompile(`(?m)^ +sim_test.go:\d+: seed (\d+): `).FindSubmatch(out)
			if err == nil || found == nil {
				t.Fatalf("not found by %d seeds: %v\n%.2000s", most, err, out)
			}
			seed, err := strconv.ParseUint(string(found[1]), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("found by seed %d, the %dth", seed, seed-*first+1)
		})
	}
}
