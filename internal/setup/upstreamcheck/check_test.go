package upstreamcheck

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/capability"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// adviceOf returns the advice that a step of the check gives.
func adviceOf(step func(k *check)) (advice string) {
	report := func(s Step) {
		if s.Label == "advice" || s.Label == "note" {
			advice += s.Text
		}
	}
	step(&check{opts: Options{Report: report}})
	return advice
}

// TestAdviceOnSlowBackend: one slow answer is not enough.
func TestAdviceOnSlowBackend(t *testing.T) {
	const fast, slow = time.Millisecond, 900 * time.Millisecond
	advice := adviceOf(func(k *check) { k.reportResponseTimes([]time.Duration{slow, fast, slow}) })
	if !strings.Contains(advice, "slow to respond") {
		t.Errorf("advice on a slow backend: %q", advice)
	}
	advice = adviceOf(func(k *check) { k.reportResponseTimes([]time.Duration{fast, slow, fast}) })
	if advice != "" {
		t.Errorf("advice on a fast backend: %q", advice)
	}
}

// TestAdviceOnSilentService: a port with implicit TLS sends no greeting to a client without it.
func TestAdviceOnSilentService(t *testing.T) {
	for err, want := range map[error]bool{
		context.DeadlineExceeded:                       true,
		fmt.Errorf("read: %w", os.ErrDeadlineExceeded): true,
		syscall.ECONNREFUSED:                           false,
	} {
		advice := adviceOf(func(k *check) { k.reportTrial("pop3", proxy.Trial{Address: "backend:993"}, "", err) })
		if strings.Contains(advice, "pop3 in the [[upstream]] has the wrong port") != want {
			t.Errorf("advice after %q: %q", err, advice)
		}
	}
}

func TestNoteOnStrippedRecipient(t *testing.T) {
	for _, strips := range []bool{false, true} {
		var said string
		k := &check{upstream: &config.Upstream{StripDomain: strips}}
		k.opts.Report = func(s Step) { said += s.Text }
		k.noteStrippedRecipient()
		if strings.Contains(said, "vacation") != strips || k.advised {
			t.Errorf("strip_domain = %v: got %q", strips, said)
		}
	}
}

// TestFeatureName: Starling takes no credit for extensions that the backend has too, or that it hides.
func TestFeatureName(t *testing.T) {
	caps := imap.CapSet{imap.CapEnable: {}, imap.CapID: {}, imap.CapIdle: {}}
	hidden := capability.NewFilter([]string{"UTF8=ACCEPT"})
	for feature, want := range map[upstream.Feature]string{
		{Name: "ENABLE, ESEARCH, ID", How: upstream.Emulated}: "ESEARCH",
		{Name: "ID, UTF8=ACCEPT", How: upstream.Emulated}:     "",
		{Name: "ENABLE, ID", How: upstream.Native}:            "ENABLE, ID",
		{Name: "IDLE", How: upstream.Emulated}:                "IDLE", // with idle = false
	} {
		if got := FeatureName(feature, caps, hidden); got != want {
			t.Errorf("FeatureName(%+v) = %q, want %q", feature, got, want)
		}
	}
}
