package node

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A serviceScript has the lines of a server of POP3, ManageSieve or submission. LOGINS stands for its mechanisms.
type serviceScript struct {
	greeting string
	replies  map[string]string // by command
}

const sieveCapabilities = "\"SASL\" \"LOGINS\"\n\"STARTTLS\"\nOK\n"

var serviceScripts = map[string]serviceScript{
	"pop3":        {"+OK\n", map[string]string{"CAPA": "+OK\nSTLS\nSASL LOGINS\n.\n", "STLS": "+OK\n", "QUIT": "+OK\n"}},
	"managesieve": {sieveCapabilities, map[string]string{"STARTTLS": "OK\n", "LOGOUT": "OK\n"}},
	"submission": {"220 mx\n", map[string]string{
		"EHLO": "250-mx\n250-STARTTLS\n250 AUTH LOGINS\n", "STARTTLS": "220 Go\n", "QUIT": "221 Bye\n",
	}},
	"imap":   {greeting: "* OK [CAPABILITY IMAP4rev1] ready\n"},
	"silent": {},
}

// serveScript returns the address of a server whose certificate has expired.
func serveScript(t *testing.T, script serviceScript, mechanisms string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := expiredTLS(t)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { script.serve(c, config, mechanisms) })
		}
	})
	return ln.Addr().String()
}

func (script serviceScript) serve(c net.Conn, config *tls.Config, mechanisms string) {
	defer c.Close()
	text := strings.NewReplacer("\n", "\r\n", "LOGINS", mechanisms)
	io.WriteString(c, text.Replace(script.greeting))
	lines := bufio.NewScanner(c)
	for lines.Scan() {
		command, _, _ := strings.Cut(lines.Text(), " ")
		io.WriteString(c, text.Replace(script.replies[command]))
		if command == "STLS" || command == "STARTTLS" {
			tls.Server(c, config).Handshake() // the client refuses the certificate
			return
		}
	}
}

func expiredTLS(t *testing.T) *tls.Config {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}

// probedTables returns the tables that put an address at a key such as "pop3" or "proxy.submission".
func probedTables(t *testing.T, key, address string) string {
	if key == "proxy.submission" {
		return fmt.Sprintf("[proxy]\nsubmission = %q\n[[listen]]\naddress = '127.0.0.1:0'\nprotocol = 'submission'\n", address)
	}
	const upstream = "[[upstream]]\nname = 'mail'\naddress = %q\ntls = 'none'\nusers = ['*']\n%s = %q\n"
	return fmt.Sprintf(upstream, runningNode(t, "").Addresses()["imap"], key, address)
}

// problemAt returns the problem that names an address, or the zero value.
func problemAt(t *testing.T, s *Server, address string) status.Problem {
	summary, err := s.admin.Do(t.Context(), admin.GetStatus{})
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range summary.Problems {
		if strings.HasSuffix(p.Subject, "/"+strings.TrimPrefix(address, "starttls://")) {
			return p
		}
	}
	return status.Problem{}
}

// TestProbedServices: each outage is named without any traffic.
func TestProbedServices(t *testing.T) {
	for _, key := range []string{"pop3", "managesieve", "submission", "proxy.submission"} {
		script := serviceScripts[strings.TrimPrefix(key, "proxy.")]
		for _, test := range []struct{ name, address, cause string }{
			{"healthy", serveScript(t, script, "PLAIN"), ""},
			{"stopped", "127.0.0.1:1", "connection refused"},
			{"wrong port", serveScript(t, serviceScripts["imap"], ""), "of another protocol"},
			{"TLS required", serveScript(t, script, ""), "offers no login without TLS"},
			{"expired certificate", "starttls://" + serveScript(t, script, "PLAIN"), "certificate has expired"},
		} {
			t.Run(key+" "+test.name, func(t *testing.T) {
				s := runningNode(t, probedTables(t, key, test.address))
				var got status.Problem
				testwait.Until(t, "the probe has ended", func() bool {
					got = problemAt(t, s, test.address)
					return got.Kind != status.BackendSlow
				})
				if !strings.Contains(got.Cause, test.cause) || (got.Severity == status.Critical) != (test.cause != "") {
					t.Errorf("got %+v, want the cause %q", got, test.cause)
				}
			})
		}
	}
}

// TestSilentService: it is only slow until a login would have failed.
func TestSilentService(t *testing.T) {
	t.Parallel()
	address := serveScript(t, serviceScripts["silent"], "")
	for loginTimeout, want := range map[time.Duration]status.Kind{time.Hour: status.BackendSlow, time.Second: status.BackendUnreachable} {
		c := load(t, plaintextIMAP+probedTables(t, "proxy.submission", address))
		c.IMAP.LoginTimeout = loginTimeout
		if got := problemAt(t, runConfigured(t, c), address); got.Kind != want {
			t.Errorf("with a login timeout of %v: got %+v", loginTimeout, got)
		}
	}
}

func TestCorrectedPortEndsItsProblem(t *testing.T) {
	t.Parallel()
	backend := runningNode(t, "").Addresses()["imap"]
	tables := func(sieve string) string {
		const upstream = "[[upstream]]\nname = 'mail'\naddress = %q\ntls = 'none'\nusers = ['*']\nmanagesieve = %q\n"
		return fmt.Sprintf(upstream, backend, sieve)
	}
	s := runningNode(t, tables(backend))
	testwait.Until(t, "the wrong port is named", func() bool { return problemAt(t, s, backend).Severity == status.Critical })
	corrected := *s.config.Load()
	corrected.Upstreams = load(t, plaintextIMAP+tables(serveScript(t, serviceScripts["managesieve"], "PLAIN"))).Upstreams
	s.config.Store(&corrected)
	if got := problemAt(t, s, backend); got.Severity == status.Critical {
		t.Errorf("got %+v", got)
	}
}
