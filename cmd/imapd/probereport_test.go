package main

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/status/probe"
)

// TestReportWithoutFlags: the summary is for a server that never reports a flag, not for one that misses some.
func TestReportWithoutFlags(t *testing.T) {
	for _, flags := range []probe.Figures{{Missing: 4}, {Told: 1, Missing: 3}, {Late: 4}} {
		flags.Kind = probe.Flag
		report := probe.Report{Figures: []probe.Figures{{Kind: probe.Append, Told: 4, P50: 501 * time.Millisecond}, flags}}
		var out strings.Builder
		if err := showReport(&out, report); err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"new mail was reported after 501ms", "did not report the rest", " -\n"} {
			if strings.Contains(out.String(), text) != (flags.Missing == 4) {
				t.Errorf("%+v, looking for %q:\n%s", flags, text, &out)
			}
		}
		if report.InTime() {
			t.Errorf("%+v counts as a success", flags)
		}
	}
}
