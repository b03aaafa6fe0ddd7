package admin

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestReleasedServer sends requests to a server that knows only those of the first released version.
// It must get the older request for a backup. Other commands must say what to do.
func TestReleasedServer(t *testing.T) {
	path := filepath.Join(t.TempDir(), "control.sock")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	var folder string
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/backup", func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Folder string }
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			t.Error(err)
		}
		folder = in.Folder
		io.WriteString(w, "{}")
	})
	srv := &http.Server{Handler: mux}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	t.Cleanup(func() {
		srv.Close()
		<-served
	})
	c, err := Dial(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if done, err := c.BackUp(t.Context(), "/backup", 7); err != nil || folder != "/backup" || done.Kept != 0 {
		t.Errorf("backup to %q: %+v, %v", folder, done, err)
	}
	if _, err := c.Users(t.Context()); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "restart the server") {
		t.Errorf("an unknown request: %v", err)
	}
}
