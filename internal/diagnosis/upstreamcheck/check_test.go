package upstreamcheck

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailstore/upstream"
)

// TestFeatureName: Starling takes no credit for extensions that the backend has too.
func TestFeatureName(t *testing.T) {
	caps := imap.CapSet{imap.CapEnable: {}, imap.CapID: {}, imap.CapIdle: {}}
	for feature, want := range map[upstream.Feature]string{
		{Name: "ENABLE, ESEARCH, ID", How: upstream.Emulated}: "ESEARCH",
		{Name: "ENABLE, ID", How: upstream.Emulated}:          "",
		{Name: "ENABLE, ID", How: upstream.Native}:            "ENABLE, ID",
		{Name: "IDLE", How: upstream.Emulated}:                "IDLE", // with idle = false
	} {
		if got := FeatureName(feature, caps); got != want {
			t.Errorf("FeatureName(%+v) = %q, want %q", feature, got, want)
		}
	}
}
