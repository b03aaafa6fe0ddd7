package tokenfile

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.json")
	err := os.WriteFile(path, []byte(text), 0o640)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

const googleClient = `{"installed": {"client_id": "id", "client_secret": "secret", "token_uri": "https://provider.invalid/token"}}`

func TestOtherFilesStay(t *testing.T) {
	for _, text := range []string{googleClient, "notes", `{"token_url": "u", "client_id": "id", "client_secret": "the tenant's"}`} {
		path := tempFile(t, text)
		_, removeErr := Remove(t.Context(), path)
		_, statErr := os.Stat(path)
		if CheckWritable(path) == nil || removeErr == nil || statErr != nil {
			t.Errorf("%s is not protected", text)
		}
	}
	if CheckWritable(filepath.Join(t.TempDir(), "missing", "file.json")) == nil {
		t.Error("a missing directory is writable")
	}
}

func TestWriteKeepsLinkAndMode(t *testing.T) {
	path := tempFile(t, `{"token_url": "u", "client_id": "id", "refresh_token": "old"}`)
	link := path + ".link"
	err := os.Symlink(path, link)
	if err != nil {
		t.Fatal(err)
	}
	err = Write(link, Grant{TokenURL: "u", ClientID: "id", RefreshToken: "new"})
	if err != nil {
		t.Fatal(err)
	}
	c, err := readGrant(path)
	if err != nil || c.RefreshToken != "new" {
		t.Fatalf("%+v, %v", c, err)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("%v, %v", info, err)
	}
}

// Without the file, nobody could revoke the grant later.
func TestFileStaysUntilRevoked(t *testing.T) {
	statuses := make(chan int, 1)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(<-statuses) }))
	defer provider.Close()
	path := filepath.Join(t.TempDir(), "file.json")
	err := Write(path, Grant{Provider: "google", Issuer: provider.URL, TokenURL: provider.URL, ClientID: "id", RefreshToken: "r"})
	if err != nil {
		t.Fatal(err)
	}
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusOK} {
		statuses <- status
		revoked, err := Remove(t.Context(), path)
		_, statErr := os.Stat(path)
		want := status == http.StatusOK
		if revoked != want || (err == nil) != want || (statErr != nil) != want {
			t.Errorf("status %d: revoked %v, %v; the file: %v", status, revoked, err, statErr)
		}
	}
}

func TestReadClient(t *testing.T) {
	client, err := ReadClient(tempFile(t, "\ufeff"+googleClient+"\r\n"))
	if err != nil || client != (Client{ID: "id", Secret: "secret"}) {
		t.Errorf("%+v, %v", client, err)
	}
	for text, want := range map[string]string{
		"secret":                      "in JSON",
		`{"type": "service_account"}`: "needs no sign-in",
		`{"installed": {}}`:           "client_id",
		`null`:                        "client_id",
	} {
		_, err := ReadClient(tempFile(t, text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestRemoveWithoutProvider(t *testing.T) {
	path := tempFile(t, `{"token_url": "u", "client_id": "id", "refresh_token": "r"}`)
	revoked, err := Remove(t.Context(), path)
	_, statErr := os.Stat(path)
	if revoked || err != nil || statErr == nil {
		t.Errorf("revoked %v, %v; the file: %v", revoked, err, statErr)
	}
}

// Without revocation, the successor of a read-only file's refresh token would stay valid on the disk.
func TestRemoveDeletesSavedToken(t *testing.T) {
	stateHome := t.TempDir()
	t.Setenv("XDG_STATE_HOME", stateHome)
	saved := func() []os.DirEntry {
		entries, _ := os.ReadDir(filepath.Join(stateHome, "imapd"))
		return entries
	}
	p := newProvider(t, plainForm, 0o400)
	p.stateDir = ""
	p.must(p.run())
	if len(saved()) != 1 {
		t.Fatalf("saved tokens after a refresh: %v", saved())
	}
	_, err := Remove(t.Context(), p.file)
	if err != nil || len(saved()) != 0 {
		t.Errorf("%v; saved tokens: %v", err, saved())
	}
}
