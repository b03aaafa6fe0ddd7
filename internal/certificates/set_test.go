package certificates

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/base/filewatch"
	"github.com/starling-mail/starling/internal/config"
)

func TestCertificatePrecedence(t *testing.T) {
	s := newTestDir(t)
	s.issue("live/a", time.Hour, "a.test", "mail.own.test", "acme.test", "expired.test")
	s.issue("live/b", -time.Hour, "b.test", "old.test")
	s.issue("live/b-0001", time.Hour, "b.test", "a.test", "*.B.test", "localhost")
	set, err := Load(withPairs(
		s.pairIn("live/*"),
		s.issue("first", -time.Hour, "expired.test"),
		s.issue("*.own.test", time.Hour, "*.own.test"), // a file, not a pattern
		s.selfSigned("other-key-type"),
		s.issue("last", time.Hour, "mail.own.test", "acme.test"),
	))
	s.must(err)
	s.wantChoices(set, map[string]string{
		"unknown.test":  "first",
		"x.y.b.test":    "first",
		"expired.test":  "first",
		"mail.own.test": "*.own.test",
		"acme.test":     "last",
		"A.test":        "live/a",
		"old.test":      "live/b",
		"b.test":        "live/b-0001",
		"x.b.test":      "live/b-0001",
		"localhost":     "live/b-0001",
	})
}

func TestCertificatePatterns(t *testing.T) {
	s := newTestDir(t)
	for _, name := range []string{"a.pem", "a-key.pem", ".hidden.pem", "README", "b_ecc/b.cer", "c_ecc/other"} {
		s.must(os.MkdirAll(filepath.Dir(s.path(name)), 0o700))
		s.write(name, "")
	}
	for _, c := range []struct{ cert, key, wantCert, wantKey string }{
		{"*.pem", "*-key.pem", "a.pem", "a-key.pem"},
		{"a-*.pem", "a-*.pem", "a-key.pem", "a-key.pem"},
		{"*_ecc/*.cer", "*_ecc/*.key", "b_ecc/b.cer", "b_ecc/b.key"},
		{"*/other", "common.key", "c_ecc/other", "common.key"},
	} {
		got, err := expandPattern(config.Certificate{Cert: s.path(c.cert), Key: s.path(c.key)})
		if err != nil || !slices.Equal(got, []config.Certificate{{Cert: s.path(c.wantCert), Key: s.path(c.wantKey)}}) {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

func TestFaultyPairsAtStart(t *testing.T) {
	s := newTestDir(t)
	good, missing, pattern := s.issue("live/good", time.Hour), s.pairIn("missing"), s.pairIn("live/*")
	pipe := s.issue("live/a-pipe", time.Hour).Key
	s.must(os.Remove(pipe))
	s.must(syscall.Mkfifo(pipe, 0o600))
	for name, c := range map[string]struct {
		config              *config.Config
		starts, passesCheck bool
	}{
		"later listed pair": {withPairs(good, missing), true, false},
		"first listed pair": {withPairs(pattern, missing, good), false, false},
		"first match":       {withPairs(pattern), true, true},
		"no directory":      {withPairs(good, s.pairIn("missing/*")), true, true},
		"no usable match":   {withPairs(s.pairIn("live/a*")), false, false},
	} {
		_, startErr := Load(c.config)
		checkErr := Check(c.config)
		copyErr := Copy(c.config, t.TempDir(), os.Getgid())
		if (startErr == nil) != c.starts || (checkErr == nil) != c.passesCheck || c.starts && copyErr != nil {
			t.Errorf("%s: start: %v; check: %v; copy: %v", name, startErr, checkErr, copyErr)
		}
	}
}

func TestChangesOfCertificates(t *testing.T) {
	s := newTestDir(t)
	c := withPairs(s.issue("first", time.Hour), s.issue("listed", time.Hour, "listed"), s.pairIn("live/*"))
	for _, name := range []string{"deleted", "broken", "renewed"} {
		s.issue("live/"+name, time.Hour, name)
	}
	set, err := Load(c)
	s.must(err)
	for _, step := range []struct {
		change           func()
		name, dir, fault string
	}{
		{func() { os.RemoveAll(s.path("listed")) }, "listed", "listed", "listed/cert.pem"},
		{func() { s.write("live/broken/key.pem", "") }, "broken", "live/broken", "broken/key.pem is empty"},
		{func() { s.issue("live/new", time.Hour, "new") }, "new", "live/new", ""},
		{func() { s.issue("live/renewed", time.Hour, "a-further-name") }, "a-further-name", "live/renewed", ""},
		{func() { os.RemoveAll(s.path("live/deleted")) }, "deleted", "first", ""},
		{func() { os.RemoveAll(s.path("live")) }, "new", "live/new", "live/*/cert.pem"},
	} {
		before, _ := Inspect(c)
		step.change()
		if after, _ := Inspect(c); after == before {
			t.Errorf("%s: a poll misses the change", step.name)
		}
		s.must(set.Refresh(c))
		s.wantChoices(set, map[string]string{step.name: step.dir})
		if problems := fmt.Sprint(set.Problems()); !strings.Contains(problems, step.fault) {
			t.Errorf("%s is not in the status: %s", step.fault, problems)
		}
	}
}

// TestCopiesOfMatches: a link must not give the service another file of root.
func TestCopiesOfMatches(t *testing.T) {
	s := newTestDir(t)
	t.Setenv(CopiesVariable, s.path("copies"))
	c := withPairs(s.pairIn("live/*"))
	linked := s.issue("live/linked", time.Hour)
	s.issue("live/deleted", time.Hour)
	s.must(Copy(c, s.path("copies"), os.Getgid()))
	lastGood := filewatch.Sum(linked.Key)

	s.write("secret", "a secret")
	s.must(os.Remove(linked.Key))
	s.must(os.Symlink(s.path("secret"), linked.Key))
	s.must(os.RemoveAll(s.path("live/deleted")))
	s.must(Copy(c, s.path("copies"), os.Getgid()))
	if filewatch.Sum(copyPath(linked.Key)) != lastGood {
		t.Error("the last good copy is lost")
	}
	if names, err := copiedNamesIn(s.path("live") + "/"); !slices.Equal(names, []string{"linked"}) {
		t.Errorf("the service finds %v, %v", names, err)
	}
	s.must(os.Remove(s.path("secret"))) // like a service that cannot read it
	s.fails(copyFault(linked), linked.Key)
}

// TestRankOfMatches removes the best match again and again. The alphabet favours the worse ones.
func TestRankOfMatches(t *testing.T) {
	s := newTestDir(t)
	trusted, private := sign(caTemplate("intermediate"), systemCA), sign(caTemplate("private"), nil)
	ranking := []struct {
		dir  string
		ca   *issued
		life time.Duration
		name string
	}{
		{"live/y", trusted, day, "mail.test"},
		{"live/z", trusted, year, "mail.test"},
		{"live/f", trusted, day, "*.test"},
		{"live/e", private, day, "mail.test"},
		{"live/d", nil, day, "*.test"},
		{"live/c", trusted, -day, "*.test"},
		{"live/b", nil, -day, "mail.test"},
	}
	for _, m := range ranking {
		s.issueBy(m.ca, m.dir, m.life, m.name, "listed.test")
	}
	c := withPairs(s.issue("default", day), s.pairIn("live/*"), s.issue("listed", -day, "listed.test"))
	set := s.load(c)
	for _, best := range ranking {
		s.wantChoices(set, map[string]string{"mail.test": best.dir, "listed.test": "listed"})
		s.must(os.RemoveAll(s.path(best.dir)))
		s.must(set.Refresh(c))
	}
}

func TestRenewalBehindSymlink(t *testing.T) {
	s := newTestDir(t)
	target, link := s.issue("archive", day), s.pairIn("live/a")
	s.must(os.MkdirAll(s.path("live/a"), 0o700))
	s.must(os.Symlink(target.Cert, link.Cert))
	s.must(os.Symlink(target.Key, link.Key))
	c := withPairs(s.pairIn("live/*"))
	before, _ := Inspect(c)
	s.issue("archive", year, "a-further-name")
	if after, _ := Inspect(c); after == before {
		t.Error("a poll misses the renewal")
	}
}

// TestFalseMatches checks each directory directly, and by the copies of files that only root can read.
func TestFalseMatches(t *testing.T) {
	a := sign(serverTemplate("a", year, "a"), systemCA)
	byOpenSSL := caTemplate("b")
	byOpenSSL.DNSNames = []string{"b"}
	type files map[string]string
	acmeSh := files{"*/fullchain.cer": "*/*.key", "*_ecc/fullchain.cer": "*_ecc/*.key"}
	lego := files{"*.crt": "*.key"}
	for name, test := range map[string]struct {
		patterns, files files
		warnings        int
	}{
		"acme.sh":     {acmeSh, files{"a_ecc/fullchain.cer": a.chain, "a_ecc/a.key": a.key}, 0},
		"lego":        {lego, files{"a.crt": a.chain, "a.key": a.key, "a.issuer.crt": systemCA.chain}, 0},
		"shared key":  {files{"*.pem": "key.pem"}, files{"a.pem": a.chain, "ca.pem": systemCA.chain, "key.pem": a.key}, 0},
		"missing key": {lego, files{"a.crt": a.chain, "b.crt": sign(byOpenSSL, nil).chain}, 2},
		"empty file":  {lego, files{"a.crt": "", "a.key": a.key}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestDir(t)
			c := withPairs(s.issue("default", year))
			for cert, key := range test.patterns {
				c.TLS.Certificates = append(c.TLS.Certificates, config.Certificate{Cert: s.path(cert), Key: s.path(key)})
			}
			for file, text := range test.files {
				s.write(file, text)
			}
			if got := Warnings(c); len(got) != test.warnings {
				t.Errorf("directly: %q", got)
			}
			t.Setenv(CopiesVariable, s.path("copies"))
			s.must(Copy(c, s.path("copies"), os.Getgid()))
			for file := range test.files {
				s.must(os.Remove(s.path(file)))
				s.must(os.Symlink("unreadable", s.path(file)))
			}
			if got := Warnings(c); len(got) != test.warnings {
				t.Errorf("by copies: %q", got)
			}
		})
	}
}

// TestSettingsReachHandshake begins with the configuration file, since config.Load adds the ACME pair.
func TestSettingsReachHandshake(t *testing.T) {
	s := newTestDir(t)
	own, pattern := s.issue("own", day, "own.test"), s.pairIn("live/*")
	s.issueBy(systemCA, "live/a", year, "own.test", "acme.test", "a.test")
	automatic := sign(serverTemplate("acme", day, "own.test", "acme.test"), nil)
	s.write(config.ACMEFile, automatic.key+automatic.chain)
	s.write("config.toml", fmt.Sprintf(`server = { data_dir = ".", control_socket = "/run/unused.sock" }
acme = { domains = ["acme.test"], accept_terms = true, directory = "https://127.0.0.1:1/" }
tls.extra_ciphers = ["TLS_RSA_WITH_AES_128_CBC_SHA"]
tls.certificates = [{ cert = %q, key = %q }, { cert = %q, key = %q }]`, pattern.Cert, pattern.Key, own.Cert, own.Key))
	c, err := config.Load(s.path("config.toml"))
	s.must(err)
	set := s.load(c)
	s.wantChoices(set, map[string]string{"own.test": "own", "acme.test": "acme", "a.test": "live/a"})

	c.TLS.MinVersion = "1.3"
	s.must(set.Refresh(c))
	got, err := set.Config().GetConfigForClient(new(tls.ClientHelloInfo))
	s.must(err)
	if got.MinVersion != tls.VersionTLS13 || !slices.Contains(got.CipherSuites, tls.TLS_RSA_WITH_AES_128_CBC_SHA) {
		t.Errorf("the lowest version is %x, and the ciphers are %x", got.MinVersion, got.CipherSuites)
	}
}
