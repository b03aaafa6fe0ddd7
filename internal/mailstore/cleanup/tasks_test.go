package cleanup

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestRunAll(t *testing.T) {
	for failure, wantsNext := range map[error]bool{
		nil:                             true,
		errors.New("permission denied"): true,
		&mailbox.Error{Kind: mailbox.Unavailable}: false,
	} {
		ranNext := false
		first := func(context.Context) error { return failure }
		next := func(context.Context) error {
			ranNext = true
			return nil
		}
		if err := RunAll(t.Context(), first, next); !errors.Is(err, failure) || ranNext != wantsNext {
			t.Errorf("after %v: the next task ran: %v, error %v", failure, ranNext, err)
		}
	}
}
