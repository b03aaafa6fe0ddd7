package console

import (
	"testing"
	"time"
)

func TestTexts(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{size(0), "0 B"},
		{size(999), "999 B"},
		{size(1536), "1.50 KiB"},
		{size(25 << 29), "12.5 GiB"},
		{size(1<<63 - 1), "8.00 EiB"},
		{number(7), "7"},
		{number(int64(1234567)), "1,234,567"},
		{plural(1, "node"), "1 node"},
		{plural(1000, "node"), "1,000 nodes"},
		{duration(450 * time.Microsecond), "0.45 ms"},
		{duration(250 * time.Millisecond), "250 ms"},
		{duration(2345 * time.Millisecond), "2.3 s"},
		{duration(3 * time.Minute), "3 minutes"},
		{ago(-time.Second), "0 seconds"},
		{ago(49 * time.Hour), "2 days"},
		{string(moment(time.Time{})), "never"},
		{sentence("größe ist falsch"), "Größe ist falsch."},
		{sentence("ada@example.org is an alias"), "ada@example.org is an alias."},
		{sentence("pool/imap1:143 is the last"), "pool/imap1:143 is the last."},
		{sentence("ada is an alias", "ada"), "ada is an alias."},
		{sentence("restore: not possible"), "Restore: not possible."},
	} {
		if c.got != c.want {
			t.Errorf("%q, want %q", c.got, c.want)
		}
	}
}

func TestBar(t *testing.T) {
	for _, c := range []struct {
		usage, limit int64
		want         bar
	}{
		{5, -1, bar{-1, ""}}, {0, 10, bar{0, "low"}}, {8, 10, bar{80, "high"}}, {10, 10, bar{100, "full"}}, {20, 10, bar{100, "full"}}, {0, 0, bar{100, "full"}},
		{1 << 62, 1<<63 - 1, bar{50, "low"}},
	} {
		if got := newBar(c.usage, c.limit); got != c.want {
			t.Errorf("%d of %d: %+v, want %+v", c.usage, c.limit, got, c.want)
		}
	}
}
