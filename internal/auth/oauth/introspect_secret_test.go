package oauth

import (
	"net/http"
	"testing"

	"github.com/starling-mail/starling/internal/base/secret"
)

// TestVerdictOnClientSecret: a 400 may concern the token, so it must not use up the trials of a new secret.
func TestVerdictOnClientSecret(t *testing.T) {
	for status, want := range map[int]secret.Verdict{
		http.StatusBadRequest:   secret.Ambiguous,
		http.StatusUnauthorized: secret.Rejected,
		http.StatusForbidden:    secret.Rejected,
		http.StatusBadGateway:   secret.Unknown,
	} {
		if got := judge(&statusError{code: status}); got != want {
			t.Errorf("%d: got %v, want %v", status, got, want)
		}
	}
}
