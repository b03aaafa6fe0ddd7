package source

import (
	"bytes"
	"errors"
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/internal/frontend/admission"
)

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
