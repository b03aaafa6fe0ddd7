package semantics

import (
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestKeptLimit(t *testing.T) {
	p := mailbox.QuotaPolicy{MinKept: 1000, Grace: 50}
	for _, c := range []struct{ limit, usage, want int64 }{
		{limit: -1, usage: 5, want: -1},
		{limit: 10, usage: 0, want: 1000},
		{limit: 10, usage: 61, want: -1},
		{limit: 2000, usage: 2050, want: 2000},
	} {
		if got := KeptLimit(c.limit, c.usage, p); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
