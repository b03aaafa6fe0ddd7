package tokenfile

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

func TestStateDirectory(t *testing.T) {
	r, c := new(refresher), &credentials{RefreshToken: "first"}
	t.Setenv("HOME", "")
	t.Setenv("XDG_STATE_HOME", "/state")
	if path, err := r.statePath(c); filepath.Dir(path) != "/state/imapd" {
		t.Error(path, err)
	}
	t.Setenv("XDG_STATE_HOME", "")
	t.Chdir(t.TempDir())
	relative, _ := r.statePath(c)
	if err := errors.Join(os.MkdirAll(filepath.Dir(relative), 0o700), os.WriteFile(relative, []byte("planted"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if token, err := r.load(c); token != "first" {
		t.Errorf("without a home directory: %q, %v", token, err)
	}
}

// TestPlainToken: a file with only a token has nothing to forget. XOAUTH2 is preferred, because
// Microsoft knows no other mechanism.
func TestPlainToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(path, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if f.Forget("ada") {
		t.Error("another token is promised")
	}
	for _, c := range []struct {
		caps imap.CapSet
		want imapclient.Auth
	}{
		{imap.CapSet{"AUTH=OAUTHBEARER": {}}, imapclient.OAuthBearer("ada", "", 0, "secret")},
		{imap.CapSet{"AUTH=OAUTHBEARER": {}, "AUTH=XOAUTH2": {}}, imapclient.XOAuth2("ada", "secret")},
	} {
		if got, err := f.Login("ada")(t.Context(), c.caps); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v: %+v, %v", c.caps, got, err)
		}
	}
}
