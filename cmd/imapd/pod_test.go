package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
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
		err := errors.Join(os.Mkdir(at(version), 0o700), certificates.SelfSigned(at(version+"/tls.crt"), at(version+"/tls.key")),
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

// TestDrainOnStop: SIGTERM takes over a slow drain, serves clients during the delay, and then disconnects
// them. TestBeforeStop in internal/admin/drain checks the times.
func TestDrainOnStop(t *testing.T) {
	t.Parallel()
	for _, delay := range []string{"1h", "0s"} {
		admin, imap := freeAddr(t), freeAddr(t)
		_, file := folder(t, "")
		keys := fmt.Sprintf("drain_on_stop = '10m'\ndrain_delay = %q\n[tls]", delay)
		write(t, file, strings.Replace(testConfig, "[tls]", keys, 1)+
			fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = 'imap'\n[admin]\nlisten = %q\n", imap, admin))
		p := start(t, "serve", "--config", file)
		p.await("serving")
		clients := []*imapClient{dialIMAP(t, imap), dialIMAP(t, imap)}
		slow := startDrain(t, file, "--delay", "1h")
		p.await("draining")
		p.Process.Signal(syscall.SIGTERM)
		p.await("draining")
		slow.cmd.Wait()

		if delay == "1h" {
			if _, body := fetch(t, "http://"+admin+"/readyz"); body != "draining\n" {
				t.Errorf("/readyz: %s", body)
			}
			dialIMAP(t, imap)
			testwait.Until(t, "a second signal ends the process", func() bool {
				p.Process.Signal(syscall.SIGTERM) // repeatedly, since the handler is removed in the background
				c, err := net.Dial("tcp", admin)
				if err == nil {
					c.Close()
				}
				return err != nil
			})
			continue
		}
		for _, c := range clients {
			if bye := c.until("* BYE"); !strings.Contains(bye, "taken out of service") {
				t.Errorf("got %q, want the BYE of a drain", bye)
			}
		}
		if code, rest := p.end(); code != 0 {
			t.Errorf("exit code %d\n%s", code, rest)
		}
	}
}
