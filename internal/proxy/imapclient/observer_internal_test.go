package imapclient

import "testing"

func TestAccountOfCredentials(t *testing.T) {
	const name = "a,d=a"
	for _, a := range []Auth{
		Password(name, "x"),
		SASLPlain("", name, "x"),
		SASLPlain(name, "master", "x"),
		XOAuth2(name, "x"),
		OAuthBearer(name, "host", 993, "x"),
	} {
		if got := a.account(); got != name {
			t.Errorf("%s: %q", a.mechanism, got)
		}
	}
}
