package node

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// selfSigned creates a certificate in the site's directory.
func (s *testSite) selfSigned(name string) config.Certificate {
	pair := config.Certificate{Cert: s.path(name + ".crt"), Key: s.path(name + ".key")}
	s.must(certificates.SelfSigned(pair.Cert, pair.Key))
	return pair
}

// TestExpiryWarnings: the log has one warning a day, from 20 days before a certificate expires.
func TestExpiryWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		dir := t.TempDir()
		pair := config.Certificate{Cert: filepath.Join(dir, "a.crt"), Key: filepath.Join(dir, "a.key")}
		if err := certificates.SelfSigned(pair.Cert, pair.Key); err != nil {
			t.Fatal(err)
		}
		c := config.Default()
		c.TLS.Certificates = []config.Certificate{pair}
		certs, err := certificates.Load(c)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		s := &Server{Node: bareNode(c, zerolog.New(&log))}
		s.certs = certs
		time.Sleep(time.Until(certs.Validity()[0].Until) - 22*day + time.Hour)
		go s.watchCertificates(t.Context())
		synctest.Sleep(23 * day)
		lines := strings.Split(strings.TrimSpace(log.String()), "\n") // a warning that comes too early would be lines[0]
		if len(lines) != 22 || !strings.Contains(lines[0], ", in 19 days") || !strings.Contains(lines[18], ", in 1 day\"") ||
			!strings.Contains(lines[20], "the certificate expired on ") || !strings.Contains(lines[0], pair.Cert) {
			t.Errorf("%d warnings:\n%s", len(lines), &log)
		}
	})
}

// TestPatternOfRunningNode: without a reload, a new match is served and monitored, and a faulty one is named.
func TestPatternOfRunningNode(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	issue := func(dir string) config.Certificate {
		s.must(os.MkdirAll(s.path(dir), 0o700))
		cert, key, err := testhost.SelfSigned(s.path(dir))
		s.must(err)
		return config.Certificate{Cert: cert, Key: key}
	}
	own := issue("own")
	c := s.configure("")
	pattern := config.Certificate{Cert: s.path("live/*/" + filepath.Base(own.Cert)), Key: s.path("live/*/" + filepath.Base(own.Key))}
	c.TLS.Certificates = []config.Certificate{own, pattern}
	s.start(c, Options{})

	good, faulty := issue("new/good"), issue("new/faulty")
	s.must(os.Remove(faulty.Key))
	s.must(os.Rename(s.path("new"), s.path("live")))
	live := strings.NewReplacer("/new/", "/live/")
	testwait.Until(t, "the match is served", func() bool { return len(s.certs.Shown()) == 2 })
	awaitProblem(t, s.Server, "reload_failed "+live.Replace(faulty.Cert))
	monitored := s.gatherFacts(storedFacts{}).Certificates
	if len(monitored) != 2 || monitored[0].Matched || !monitored[1].Matched || monitored[1].File != live.Replace(good.Cert) {
		t.Errorf("the status watches %+v", monitored)
	}
	if warnings := fmt.Sprint(Warnings(c, s.file)); !strings.Contains(warnings, live.Replace(faulty.Key)) {
		t.Errorf("check-config warns of %s", warnings)
	}
}

// TestMinVersionOfAllListeners: a reload reaches each kind of listener, and the log names old clients.
func TestMinVersionOfAllListeners(t *testing.T) {
	t.Parallel()
	const keys = `
		tls.certificates = [{ cert = "cert.pem", key = "key.pem" }]
		console.listen = "127.0.0.1:0"
		proxy = { submission = "127.0.0.1:1" }
		listen = [{ address = "127.0.0.1:0", protocol = "imaps" }, { address = "127.0.0.1:0", protocol = "pop3s" },
			{ address = "127.0.0.1:0", protocol = "submissions" }]`
	s := newTestSite(t)
	_, _, err := testhost.SelfSigned(s.dir)
	s.must(err)
	s.start(s.configureInstead(keys), Options{})
	checkOldClients := func(accepted bool) {
		t.Helper()
		for _, protocol := range []string{config.ProtocolIMAPS, config.ProtocolPOP3S, config.ProtocolSubmissions, ProtocolConsole} {
			c, err := tls.Dial("tcp", s.Addresses()[protocol], &tls.Config{MaxVersion: tls.VersionTLS12, InsecureSkipVerify: true})
			if err == nil {
				c.Close()
			}
			if (err == nil) != accepted {
				t.Errorf("%s with TLS 1.2: got %v, want accepted = %t", protocol, err, accepted)
			}
		}
	}
	checkOldClients(true)
	s.configureInstead(`tls.min_version = "1.3"` + keys)
	s.reload()
	checkOldClients(false)
	testwait.Until(t, "the log has the reason", func() bool { return s.lines.hasLine("TLS handshake failed", `"reason":"version"`) })
}

func TestRunningNodeWarnsOfExpiry(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	synctest.Test(t, func(t *testing.T) { // its clock is in the year 2000
		if _, _, err := testhost.SelfSigned(s.dir); err != nil {
			t.Fatal(err)
		}
	})
	s.start(s.configureInstead(`tls.certificates = [{ cert = "cert.pem", key = "key.pem" }]`), Options{})
	testwait.Until(t, "the log warns", func() bool { return s.lines.hasLine("cert.pem", `"message":"the certificate expired on 2000-`) })
	awaitProblem(t, s.Server, "cert.pem")
}
