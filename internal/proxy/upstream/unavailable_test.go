package upstream

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestUnavailable(t *testing.T) {
	err := unavailable(unavailable(context.DeadlineExceeded))
	const want = "use backend: temporarily unavailable: no answer in time: context deadline exceeded"
	if err.Error() != want || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %q, want %q", err, want)
	}
	for _, inner := range []*mailbox.Error{
		{Kind: mailbox.NoPerm},
		{Kind: mailbox.Unavailable, Text: "internal words"},
		{Kind: mailbox.Unavailable, Code: "ALERT"},
	} {
		outer, _ := errors.AsType[*mailbox.Error](unavailable(inner))
		if outer.Kind != mailbox.Unavailable || outer.Text != "" || outer.Code != "" {
			t.Errorf("%+v becomes %+v", inner, outer)
		}
	}
}
