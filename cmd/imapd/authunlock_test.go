package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
)

// TestAuthUnlock: a wrong password at one proxy locks the user out on all, until a command on another.
func TestAuthUnlock(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	o := demoOptions{proxy: true, anyPort: true, logLevel: "error"}
	runner := demoRunner{options: o, stderr: t.Output()}
	d := &demo{folder: t.TempDir(), passwords: map[string]string{demoUser: "secret"}}
	must(prepareDemo(d.folder))
	start := func(c *config.Config) *demoServer {
		s, err := runner.startServer(t.Context(), c, nil)
		must(err)
		return s
	}
	d.backend = start(demoBackendConfig(d.folder, o))
	var join []string
	for i := range demoNodes {
		c := demoConfig(d.folder, fmt.Sprint("n", i+1), demoHost(i), join, o)
		d.configureProxy(c)
		c.Auth.ThrottleBase = c.Auth.ThrottleWindow
		c.Auth.ThrottleMax = c.Auth.ThrottleWindow
		d.servers = append(d.servers, start(c))
		join = []string{d.servers[0].Member().Members()[0].Gossip.String()}
	}
	ctx, cancel := d.run(t.Context())
	defer cancel()
	defer func() { must(d.stop()) }()
	must(d.awaitStreams(ctx))
	must(d.setUser(ctx, demoUser, "secret"))
	must(d.introduce(io.Discard, d.passwords))

	dialIMAP(t, d.servers[0].addresses["imap"]).do("LOGIN alice wrong", "NO")
	must(eventually(func() error {
		locked, err := d.servers[0].Admin().Do(ctx, admin.ListLockouts{User: demoUser})
		if len(locked.Lockouts) != demoNodes {
			return errors.Join(err, fmt.Errorf("lockouts: %+v", locked))
		}
		return nil
	}))
	file := filepath.Join(d.folder, "n2.toml")
	for _, want := range []string{"cleared the failed logins on 3 nodes\n", "no failed logins to clear\n"} {
		if got := imapd(t, "auth", "unlock", "Alice", "-c", file); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, s := range d.servers {
		dialIMAP(t, s.addresses["imap"]).do("LOGIN alice secret", "OK")
	}
}

func TestAuthUnlockRefusals(t *testing.T) {
	_, file := folder(t, "")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"", exitUsage, "specify a user"},
		{"--address=", exitUsage, "--address is empty"},
		{"--address=webmail", exitUsage, "not an IP address"},
		{"alice", exitFailure, "no server is running"},
		{"203.0.113.7", exitUsage, "write --address 203.0.113.7"},
	} {
		var out strings.Builder
		code := run(strings.Fields("auth unlock -c "+file+" "+c.args), nil, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%+v: got %d and %q", c, code, &out)
		}
	}
}
