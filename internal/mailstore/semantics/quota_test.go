package semantics

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
)

func TestWarnings(t *testing.T) {
	limits := mailbox.QuotaLimits{Storage: 1000, Messages: 10, Mailboxes: 4}
	at := func(storage, messages, mailboxes int64) mailbox.Quota {
		return mailbox.Quota{Limits: limits, Usage: mailbox.QuotaUsage{Storage: storage, Messages: messages, Mailboxes: mailboxes}}
	}
	lower := at(700, 0, 0)
	lower.Limits.Storage = 800
	for _, c := range []struct {
		was, now mailbox.Quota
		want     string
	}{
		{at(0, 0, 0), at(799, 7, 3), ""},
		{at(799, 0, 0), at(800, 0, 0), "[80 % of the limit on storage is reached]"},
		{at(800, 0, 0), at(949, 0, 0), ""},
		{at(800, 0, 0), at(950, 0, 0), "[95 % of the limit on storage is reached]"},
		{at(0, 0, 0), at(1000, 8, 4), "[95 % of the limit on storage is reached 80 % of the limit on messages is reached 95 % of the limit on mailboxes is reached]"},
		{at(1000, 0, 0), at(0, 0, 0), ""},
		{at(700, 0, 0), lower, "[80 % of the limit on storage is reached]"},
		{mailbox.Quota{Limits: mailbox.Unlimited}, mailbox.Quota{Limits: mailbox.Unlimited, Usage: at(1<<62, 1, 1).Usage}, ""},
		{mailbox.Quota{}, mailbox.Quota{Usage: at(1, 1, 1).Usage}, ""}, // limits of 0
	} {
		got := ""
		if list := Warnings(c.was, c.now, []int{80, 95}); list != nil {
			got = fmt.Sprint(list)
		}
		if got != c.want {
			t.Errorf("%+v to %+v: %s, want %s", c.was, c.now, got, c.want)
		}
	}
}

// TestCalm raises a usage to the result of Calm, which must cause no warning or refusal. One more
// byte must cause a warning or a refusal.
func TestCalm(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		number := rapid.OneOf(rapid.Int64Range(0, 300), rapid.Int64Min(0))
		l := mailbox.QuotaLimits{Storage: rapid.OneOf(rapid.Just(int64(-1)), number).Draw(t, "limit"), Messages: -1}
		u := mailbox.QuotaUsage{Storage: number.Draw(t, "usage")}
		thresholds := rapid.SampledFrom([][]int{nil, {80, 95}, {1, 50, 100}}).Draw(t, "thresholds")
		calm := Calm(l, u, thresholds)
		if calm.Messages != math.MaxInt64 {
			t.Fatalf("%+v without a limit on messages", calm)
		}
		quiet := func(storage int64) bool {
			now := mailbox.QuotaUsage{Storage: storage}
			return l.Fits(u, mailbox.QuotaUsage{Storage: storage - u.Storage}) &&
				len(Warnings(mailbox.Quota{Limits: l, Usage: u}, mailbox.Quota{Limits: l, Usage: now}, thresholds)) == 0
		}
		if calm.Storage > u.Storage && !quiet(calm.Storage) {
			t.Fatalf("a rise from %d to %d bytes causes a warning or a refusal; the limit is %d", u.Storage, calm.Storage, l.Storage)
		}
		if calm.Storage < math.MaxInt64 && calm.Storage >= u.Storage && quiet(calm.Storage+1) {
			t.Fatalf("a rise from %d to %d bytes causes neither a warning nor a refusal; the limit is %d", u.Storage, calm.Storage+1, l.Storage)
		}
	})
}
