package auth

import "testing"

// TestHasToken: SCRAM names a mechanism too, but its proof must not go to a check of tokens.
func TestHasToken(t *testing.T) {
	for name, tt := range map[string]struct {
		credentials Credentials
		want        bool
	}{
		"password":    {Credentials{Password: "secret"}, false},
		"token":       {Credentials{Mechanism: "XOAUTH2", Token: "secret"}, true},
		"empty token": {Credentials{Mechanism: "XOAUTH2"}, true},
		"proof":       {Credentials{Mechanism: "SCRAM-SHA-256", Proof: &Proof{}}, false},
	} {
		if got := tt.credentials.hasToken(); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
