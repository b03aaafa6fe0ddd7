package source

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/internal/frontend/admission"
)

// TestCancelledLookup: a caller who gives up is no fault of the source, but a timeout is.
func TestCancelledLookup(t *testing.T) {
	for cause, want := range map[error]uint64{context.Canceled: 0, context.DeadlineExceeded: 1} {
		s, first, _, _ := newTestSet(t, new(bytes.Buffer))
		first.err = cause
		_, err := s.Ask(t.Context(), Login{User: "ann@example.org"}, nil)
		if failures := s.o.Sources[0].stats().Errors; err == nil || failures != want {
			t.Errorf("after %q: %v, and the source has %d errors", cause, err, failures)
		}
	}
}

// TestClientLeavesBeforeItsHash: that is no fault of the source, and a guess only after a refusal.
func TestClientLeavesBeforeItsHash(t *testing.T) {
	for firstAnswer, want := range map[error]bool{ErrUnknown: false, ErrRefused: true} {
		s, first, second, _ := newTestSet(t, new(bytes.Buffer))
		first.err = firstAnswer
		second.err = admission.ErrLeft
		_, err := s.Verify(t.Context(), netip.Addr{}, "ann@example.org", "secret")
		missed := errors.Is(err, admission.ErrLeftAfterMiss)
		if !errors.Is(err, admission.ErrLeft) || missed != want {
			t.Errorf("after %q: %v; after a miss: %v", firstAnswer, err, missed)
		}
		if failures := s.o.Sources[1].stats().Errors; failures > 0 {
			t.Errorf("after %q: the source has %d errors", firstAnswer, failures)
		}
	}
}
