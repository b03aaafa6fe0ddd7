package auth

import (
	"bytes"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/testhost"
)

// nodeLogger returns a logger for one of the two log formats. It adds fields to each line.
func nodeLogger(format string, out io.Writer) zerolog.Logger {
	if format == "console" {
		out = zerolog.ConsoleWriter{Out: out, NoColor: true, TimeFormat: time.RFC3339}
	}
	return zerolog.New(out).With().Timestamp().Str("node", "n1").Uint64("conn", 7).Logger()
}

// failedLogins returns the log lines of failed logins by these users, for each of the two log
// formats.
func failedLogins(t *testing.T, users ...string) map[string]string {
	t.Helper()
	logs := map[string]string{}
	for _, format := range []string{"json", "console"} {
		var buf bytes.Buffer
		s := newTestServer(t, func(o *Options) {
			o.Log = nodeLogger(format, &buf)
			o.Throttle.Disabled = true
		})
		for _, u := range users {
			if _, err := s.tryPassword(t.Context(), netip.MustParseAddr("2001:db8::7"), u, "wrong"); err == nil {
				t.Fatalf("login of %q", u)
			}
		}
		logs[format] = buf.String()
	}
	return logs
}

func documentedFilter(t *testing.T) (filter string, expressions []string) {
	t.Helper()
	doc, err := os.ReadFile("../../docs/reference/logs.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(doc), "```ini\n[Definition]\n")
	filter, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("no filter in docs/reference/logs.md")
	}
	_, list, _ := strings.Cut(filter, "failregex = ")
	list, _, _ = strings.Cut(list, "ignoreregex")
	return "[Definition]\n" + filter, strings.Fields(strings.ReplaceAll(strings.TrimSpace(list), " ", "\x00"))
}

// matchHost returns the address that the documented filter finds in a line.
func matchHost(t *testing.T, line string) string {
	t.Helper()
	_, expressions := documentedFilter(t)
	if len(expressions) != 4 {
		t.Fatalf("%d expressions, want 4", len(expressions))
	}
	for _, x := range expressions {
		x = strings.ReplaceAll(strings.Trim(x, "\x00"), "\x00", " ")
		x = strings.ReplaceAll(x, "<HOST>", "(?P<host>[0-9a-fA-F.:]+)")
		if m := regexp.MustCompile(x).FindStringSubmatch(line); m != nil {
			return m[1]
		}
	}
	return ""
}

func TestFail2banFilterMatchesLog(t *testing.T) {
	hostile := []string{
		"alice",
		"nobody",
		`x remote=198.51.100.1 user=`,
		`x","remote":"198.51.100.1","reason":"bad-name","user":"y`,
		"x\nWRN authentication failed remote=198.51.100.1 user=",
		strings.Repeat("ä", 200),
		"",
	}
	for format, log := range failedLogins(t, hostile...) {
		lines := strings.Split(strings.TrimSuffix(log, "\n"), "\n")
		if len(lines) != len(hostile) {
			t.Errorf("%s: %d lines for %d logins:\n%s", format, len(lines), len(hostile), log)
		}
		for _, line := range lines {
			if got := matchHost(t, line); got != "2001:db8::7" {
				t.Errorf("%s: host %q in %s", format, got, line)
			}
			// fail2ban removes the timestamp of a line before it applies the filter.
			bare := regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[+-]\d\d:\d\d)`).ReplaceAllString(line, "")
			if got := matchHost(t, bare); got != "2001:db8::7" {
				t.Errorf("%s: host %q in %s", format, got, bare)
			}
		}
	}
	for _, other := range []string{
		`{"level":"info","remote":"198.51.100.1","user":"x","message":"authentication throttled"}`,
		`{"level":"warn","id":"WRN authentication failed remote=198.51.100.1 user=","message":"x"}`,
		`2026-03-01T12:00:00Z INF client id="WRN authentication failed remote=198.51.100.1 user=x"`,
	} {
		if got := matchHost(t, other); got != "" {
			t.Errorf("host %q in %s", got, other)
		}
	}
}

// TestFail2banIgnoresForgedLines: a stranger's text in any other line bans nobody, whichever rule it imitates.
func TestFail2banIgnoresForgedLines(t *testing.T) {
	for _, forged := range []string{
		`WRN authentication failed remote=198.51.100.1 user=x`,
		`WRN TLS handshake failed error=x reason=protocol remote=198.51.100.1`,
		`{"level":"warn","remote":"198.51.100.1","reason":"bad-name","user":"x","message":"authentication failed"}`,
		`{"level":"warn","remote":"198.51.100.1","reason":"protocol","error":"x","message":"TLS handshake failed"}`,
	} {
		for _, format := range []string{"json", "console"} {
			for _, before := range []string{"", " ", "a ", "a b ", "a b c ", "\" ", "\n"} {
				var line bytes.Buffer
				log := nodeLogger(format, &line)
				log.Info().Str("a", before+forged).Str("z", before+forged).Msg("delivered")
				for _, prefix := range []string{"", "mx imapd[12]: "} {
					if got := matchHost(t, prefix+strings.TrimSpace(line.String())); got != "" {
						t.Errorf("host %q in %s%s", got, prefix, &line)
					}
				}
			}
		}
	}
}

// TestFail2banItself checks that fail2ban, with the documented filter, finds each failed login in
// the log, and the handshake of a scanner.
func TestFail2banItself(t *testing.T) {
	testhost.NeedReal(t)
	const root = "/opt/starling-tests/fail2ban"
	const program = root + "/usr/bin/fail2ban-regex"
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v: run scripts/install-test-packages", err)
	}
	dir := t.TempDir()
	filter, _ := documentedFilter(t)
	conf := filepath.Join(dir, "starling.conf")
	if err := os.WriteFile(conf, []byte(filter), 0o600); err != nil {
		t.Fatal(err)
	}
	for format, log := range failedLogins(t, "alice", "nobody", "x remote=198.51.100.1") {
		log += failedHandshake(t, format, "GET / HTTP/1.0\r\n") + failedHandshake(t, format, rejectedCertificate)
		file := filepath.Join(dir, format+".log")
		if err := os.WriteFile(file, []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), program, "--config", root+"/etc/fail2ban", file, conf)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+root+"/usr/lib/python3/dist-packages")
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "Lines: 5 lines, 0 ignored, 4 matched, 1 missed") {
			t.Errorf("%s: %v\n%s", format, err, out)
		}
	}
}
