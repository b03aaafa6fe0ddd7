package main

import (
	"os/exec"
	"testing"
)

func TestLaterPackageSortsHigher(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip(err)
	}
	ascending := []string{
		"0+20261231120000.3e41ecc7", // 0.9.0
		debianVersion("0.10.0-20270101062108-f80dfbd6", 999),
		debianVersion("0.10.0-20270101062108-123e4317", 1000),
		debianVersion("0.10.0-20270101062108-123e4317-dirty", 1000),
		debianVersion("0.10.0-20270101062109-023e4317", 1), // a shallow clone
		debianVersion("0.10.0-20270101070000-unknown", 0),
		debianVersion("0.11.0-20270101070000-023e4317", 1002),
	}
	for i, later := range ascending[1:] {
		if err := exec.Command("dpkg", "--compare-versions", later, "gt", ascending[i]).Run(); err != nil {
			t.Errorf("%s does not replace %s: %v", later, ascending[i], err)
		}
	}
}
