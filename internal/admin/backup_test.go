package admin

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestUnknownRequest: if the running server does not know a request, the error says what to do.
func TestUnknownRequest(t *testing.T) {
	path := filepath.Join(t.TempDir(), "control.sock")
	ln, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.NewServeMux()}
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
	if _, err := c.Service.Do(t.Context(), ListUsers{}); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), "restart the server") {
		t.Errorf("an unknown request: %v", err)
	}
}
