package node

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// TestSaltKey: the key stays the same after a restart, and is equal on all nodes of a cluster.
func TestSaltKey(t *testing.T) {
	keyOf := func(c *config.Config) []byte {
		t.Helper()
		key, err := saltKey(c)
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	c := config.Default()
	c.Server.DataDir = t.TempDir()
	if key := keyOf(c); key != nil {
		t.Error("there is a key without SCRAM")
	}
	c.Auth.PasswordHash = config.HashSCRAM
	first := keyOf(c)
	if len(first) != 32 || !bytes.Equal(keyOf(c), first) {
		t.Error("the key has changed")
	}
	other := *c
	other.Server.DataDir = t.TempDir()
	if bytes.Equal(keyOf(&other), first) {
		t.Error("two servers have the same key")
	}
	if err := os.WriteFile(filepath.Join(c.Server.DataDir, "scram.key"), first[:7], 0o600); err != nil {
		t.Fatal(err)
	}
	if len(keyOf(c)) != 32 {
		t.Error("an incomplete key is used")
	}

	c.Cluster.Enabled, c.Cluster.KeysFile = true, filepath.Join(c.Server.DataDir, "cluster.keys")
	if err := os.WriteFile(c.Cluster.KeysFile, []byte(cluster.NewKey().String()), 0o600); err != nil {
		t.Fatal(err)
	}
	other.Cluster = c.Cluster
	if !bytes.Equal(keyOf(c), keyOf(&other)) {
		t.Error("two nodes of a cluster have different keys")
	}
}

// TestLoginFaults: check-config reports files for logins that cannot be read.
func TestLoginFaults(t *testing.T) {
	c := config.Default()
	c.TLS.Certificates = nil
	c.Auth.OAuth.Issuer, c.Auth.OAuth.CAFile = "https://id.example.org", "missing.pem"
	if err := Check(c); err == nil || !strings.Contains(err.Error(), "auth.oauth.ca_file: open missing.pem") {
		t.Errorf("got %v", err)
	}
	if clientUser(c, nil) != nil {
		t.Error("client certificates count without client_ca")
	}
	c.TLS.ClientCA = "ca.pem"
	if name, err := clientUser(c, new(clientconn.Certificates))(tls.ConnectionState{}); name != "" || err != nil {
		t.Errorf("a client without a certificate: got the user %q and %v, want neither", name, err)
	}
}

// oneUser is a directory with one user.
type oneUser mailbox.User

func (u oneUser) User(context.Context, string) (mailbox.User, error) { return mailbox.User(u), nil }

// TestSASLLogins: a mail server gets the answers for a local user.
func TestSASLLogins(t *testing.T) {
	c := config.Default()
	names, err := Normalizer(c)
	if err != nil {
		t.Fatal(err)
	}
	hasher, err := Hasher(c)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := hasher.Hash(t.Context(), "right")
	if err != nil {
		t.Fatal(err)
	}
	store := oneUser{Name: "ada", Account: mailbox.AccountID{7}, Password: hash}
	n := bareNode(c, zerolog.Nop())
	n.auth = auth.New(auth.Options{Users: store, Names: names, Hasher: hasher, Throttle: auth.ThrottleOptions{Disabled: true}})

	path := filepath.Join(t.TempDir(), "auth")
	ln, err := listenOn(t.Context(), config.Listen{Address: "unix:" + path, Protocol: config.ProtocolSASL})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- n.newSASL(c).Serve(ctx, ln) }()

	conn, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "VERSION\t1\t1\n")
	lines := bufio.NewScanner(conn)
	for id, login := range []struct{ password, want string }{{"wrong", "FAIL\t0\t"}, {"right", "OK\t1\tuser=ada"}} {
		fmt.Fprintf(conn, "AUTH\t%d\tPLAIN\tresp=%s\n", id, base64.StdEncoding.EncodeToString([]byte("\x00ada\x00"+login.password)))
		for lines.Scan() && !strings.Contains(lines.Text(), fmt.Sprintf("\t%d\tuser", id)) {
		}
		if !strings.HasPrefix(lines.Text(), login.want) {
			t.Errorf("got %q, want %q", lines.Text(), login.want)
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestHashesAreRenewed: after the configured cost of password hashes was raised, the next login
// replaces the user's hash.
func TestHashesAreRenewed(t *testing.T) {
	const password = "a long password"
	c := load(t, "")
	service, err := OpenAdmin(t.Context(), c, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	_, err = service.Do(t.Context(), admin.NewUser{Name: "alice", Password: password})
	if err := errors.Join(err, service.Close()); err != nil {
		t.Fatal(err)
	}
	c.Auth.Argon2Time = 2
	n, _ := startQuiet(t, c)
	if _, err := n.auth.Authenticate(t.Context(), netip.Addr{}, auth.Credentials{User: "alice", Password: password}); err != nil {
		t.Fatal(err)
	}
	u, err := n.local.User(t.Context(), "alice")
	if err != nil || !strings.Contains(u.Password, "m=8,t=2,") {
		t.Errorf("%s, %v", u.Password, err)
	}
}
