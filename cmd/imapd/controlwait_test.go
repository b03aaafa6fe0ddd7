package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
)

// TestDataFolderInUse: a subcommand waits for a while if another process has locked the data
// directory and has no control socket. Such a process is, for example, another subcommand.
func TestDataFolderInUse(t *testing.T) {
	_, file := folder(t, "")
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		other, err := node.OpenAdmin(t.Context(), c, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		a := &app{stderr: io.Discard}
		_, err = openControl(t.Context(), c, a)
		if err == nil || !strings.Contains(err.Error(), "in use by another process") {
			t.Fatalf("while the directory stays locked: %v", err)
		}

		time.AfterFunc(node.LockTimeout/2, func() { other.Close() })
		service, err := openControl(t.Context(), c, a)
		if err != nil {
			t.Fatalf("the subcommand did not wait: %v", err)
		}
		if err := service.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestServeDuringSubcommand: a subcommand that has found no server, such as that of a monitoring job,
// must not make the start of a server fail.
func TestServeDuringSubcommand(t *testing.T) {
	_, file := folder(t, "")
	c, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	subcommand, err := node.OpenAdmin(t.Context(), c, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	p := start(t, "serve", "-c", file)
	p.await("waiting for another process to close the data directory")
	if err := subcommand.Close(); err != nil {
		t.Fatal(err)
	}
	p.await("serving")
	p.stop()
}

// TestSilentServer: the kernel accepts connections for a suspended process. Any answer shows that the
// server runs, also an older version's refusal.
func TestSilentServer(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := admin.Dial(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var warnings strings.Builder
	a := &app{stderr: &warnings}

	a.warnIfSilent(t.Context(), client.Service, time.Millisecond)
	if !strings.Contains(warnings.String(), "has not answered") {
		t.Errorf("suspended server: %q", &warnings)
	}

	warnings.Reset()
	server := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.NotFoundHandler()}}
	server.Start()
	defer server.Close()
	a.warnIfSilent(t.Context(), client.Service, time.Minute)
	if warnings.Len() > 0 {
		t.Errorf("running server: %q", &warnings)
	}
}
