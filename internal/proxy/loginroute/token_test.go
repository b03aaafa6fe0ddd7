package loginroute

import (
	"reflect"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestToken: the server gets a token by the mechanism that the client has used.
func TestToken(t *testing.T) {
	for mechanism, want := range map[string]imapclient.Auth{
		"XOAUTH2":     imapclient.XOAuth2("ada", "token"),
		"OAUTHBEARER": imapclient.OAuthBearer("ada", "", 0, "token"),
	} {
		if got := Token("ada", mechanism, "token"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v", mechanism, got)
		}
	}
}
