package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/node"
)

// TestAliveWhileWaiting: a node that waits for its database is alive, but not ready.
func TestAliveWhileWaiting(t *testing.T) {
	addr := freeAddr(t)
	_, file := folder(t, fmt.Sprintf("[admin]\nlisten = %q\n[store]\nkind = 'postgres'\npostgres.dsn = 'postgres://imapd@%s/mail'\n", addr, freeAddr(t)))
	p := start(t, "serve", "--config", file)
	p.await("the mail store cannot be reached: waiting for it")
	p.Process.Signal(syscall.SIGHUP) // must not end it
	for path, want := range map[string]string{"/healthz": "200 alive\n", "/readyz": "503 starting\n", "/metrics": "503 starting\n"} {
		if status, body := fetch(t, "http://"+addr+path); fmt.Sprint(status, " ", body) != want {
			t.Errorf("%s: %d %s, want %s", path, status, body, want)
		}
	}
	p.stop()
}

// TestRenewedSecret: a node notices a certificate and keys that are replaced in the way of
// Kubernetes, where only the link ..data changes.
func TestRenewedSecret(t *testing.T) {
	t.Parallel()
	dir, file := folder(t, "")
	addr := freeAddr(t)
	write(t, file, fmt.Sprintf(`
server.data_dir = "."
store.kind = "none"
listen = [{ address = %q, protocol = "imaps" }]
upstream = [{ name = "behind", address = %q, users = ["*"] }]
cluster = { enabled = true, name = "n1", gossip = %q, stream = %q }
`, addr, freeAddr(t), freeAddr(t), freeAddr(t)))
	at := func(name string) string { return filepath.Join(dir, name) }
	publish := func(version string, key cluster.Key) {
		err := errors.Join(os.Mkdir(at(version), 0o700), node.SelfSigned(at(version+"/tls.crt"), at(version+"/tls.key")),
			os.WriteFile(at(version+"/cluster.keys"), []byte(key.String()), 0o400),
			os.Symlink(version, at("..data_tmp")), os.Rename(at("..data_tmp"), at("..data")))
		if err != nil {
			t.Fatal(err)
		}
	}
	publish("..1", cluster.NewKey())
	for _, name := range []string{"tls.crt", "tls.key", "cluster.keys"} {
		if err := os.Symlink("..data/"+name, at(name)); err != nil {
			t.Fatal(err)
		}
	}
	p := start(t, "serve", "--config", file)
	p.await("serving")
	before, _ := leafSerial(addr)
	key := cluster.NewKey()
	publish("..2", key)
	err := eventually(func() error {
		if now, err := leafSerial(addr); err != nil || now == before {
			return errors.Join(err, errors.New("the certificate is still the old one"))
		}
		if out := imapd(t, "cluster", "keys", "list", "--config", file); !strings.Contains(out, key.Fingerprint().String()) {
			return errors.New(out)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	p.stop()
}

// TestDrainOnStop: SIGTERM takes over a slow drain, serves clients during the delay, and sends them
// away one by one, fast enough for the time that it has.
func TestDrainOnStop(t *testing.T) {
	t.Parallel() // it mostly waits: the delay, half of the limit, must outlast a stall of the machine
	admin, imap := freeAddr(t), freeAddr(t)
	_, file := folder(t, "")
	write(t, file, strings.Replace(testConfig, "[tls]", "drain_on_stop = '30s'\ndrain_delay = '1h'\ndrain_group = 1\ndrain_every = '10m'\n[tls]", 1)+
		fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = 'imap'\n[admin]\nlisten = %q\n", imap, admin))
	p := start(t, "serve", "--config", file)
	p.await("serving")
	clients := []*imapClient{dialIMAP(t, imap), dialIMAP(t, imap)}
	slow := startDrain(t, file)
	p.await("draining")
	began := time.Now()
	p.Process.Signal(syscall.SIGTERM)
	p.await("draining")
	if _, body := fetch(t, "http://"+admin+"/readyz"); body != "draining\n" {
		t.Errorf("/readyz: %s", body)
	}
	drained := 0
	for _, c := range append(clients, dialIMAP(t, imap)) {
		drained += strings.Count(c.until("* BYE"), "taken out of service")
	}
	if took := time.Since(began); took < 18*time.Second || drained < 2 { // a busy machine may not reach the last one
		t.Errorf("%d clients were sent away within %v", drained, took)
	}
	if code, rest := p.end(); code != 0 {
		t.Errorf("exit code %d\n%s", code, rest)
	}
	slow.cmd.Wait()
}
