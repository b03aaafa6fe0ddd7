package upstreamcheck

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/config"
)

func TestCompareUTF8(t *testing.T) {
	const onlyProxied, onlyDirect = "through this node, but not directly", "directly, but not through this node"
	for _, test := range []struct {
		mode    string
		backend imap.Cap
		hidden  string
		want    string
	}{
		{config.ModeTrack, imap.CapIdle, "", onlyProxied},
		{config.ModeTrack, imap.CapIdle, "UTF8=ACCEPT", ""},
		{config.ModeTrack, imap.CapUTF8Accept, "", ""},
		{config.ModeTrack, imap.CapUTF8Accept, "enable", onlyDirect},
		{config.ModeRelay, imap.CapIdle, "", ""},
		{config.ModeRelay, imap.CapUTF8Accept, "", ""},
		{config.ModeRelay, imap.CapUTF8Accept, "UTF8=ACCEPT", onlyDirect},
	} {
		var said string
		k := &check{config: config.Default(), upstream: &config.Upstream{Mode: test.mode}}
		k.opts.Report = func(s Step) { said += s.Text }
		k.config.IMAP.HideCapabilities = strings.Fields(test.hidden)
		k.compareUTF8(imap.CapSet{test.backend: {}})
		if (said == "") != (test.want == "") || !strings.Contains(said, test.want) {
			t.Errorf("%+v: got %q, want %q", test, said, test.want)
		}
		if strings.Contains(k.verdict(), "see the note") != (test.want != "") {
			t.Errorf("%+v: got the verdict %q", test, k.verdict())
		}
		if len(k.faults) > 0 {
			t.Errorf("%+v: got the faults %q, want none, since they change the exit code", test, k.faults)
		}
	}
}
