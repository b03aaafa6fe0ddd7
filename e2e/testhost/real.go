package testhost

import (
	"os"
	"testing"
)

// Thorough reports whether tests run in full, as in CI: with all seeds and in all modes. This is so with
// STARLING_E2E=1.
func Thorough() bool { return os.Getenv("STARLING_E2E") != "" }

// NeedReal skips a test without STARLING_E2E=1, because it runs programs that are not part of
// Starling and may not be installed.
func NeedReal(t testing.TB) {
	t.Helper()
	SkipUnlessThorough(t)
}

// SkipUnlessThorough leaves a test to CI, such as one that repeats another test in a further mode.
func SkipUnlessThorough(t testing.TB) {
	t.Helper()
	if !Thorough() {
		t.Skip("runs with STARLING_E2E=1")
	}
}
