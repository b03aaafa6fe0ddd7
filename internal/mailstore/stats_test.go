package mailstore

import (
	"context"
	"errors"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestBlame(t *testing.T) {
	cause := errors.New("the lease could not be renewed in time")
	canceled, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	late, stop := context.WithTimeout(t.Context(), 0)
	defer stop()
	for i, test := range []struct {
		ctx  context.Context
		err  error
		want mailbox.Kind
	}{
		{t.Context(), cause, mailbox.Other},
		{canceled, cause, mailbox.Cannot},
		{late, cause, mailbox.Unavailable},
		{canceled, &mailbox.Error{Kind: mailbox.Corrupt}, mailbox.Corrupt},
	} {
		if got := mailbox.KindOf(Blame(test.ctx, test.err)); got != test.want {
			t.Errorf("case %d: %v, want %v", i, got, test.want)
		}
	}
	if err := Blame(canceled, nil); err != nil {
		t.Error(err)
	}
}
