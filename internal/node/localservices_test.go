package node

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
)

const localServiceKeys = `
auth.admin_login = true
auth.throttle = false
sieve.smtp = "127.0.0.1:1"
listen = [{ address = "127.0.0.1:0", protocol = "managesieve" }, { address = "127.0.0.1:0", protocol = "pop3" }]
`

// runLocalServices returns a running site with ManageSieve, POP3, the user ada and the administrator root.
func runLocalServices(t *testing.T, keys string) *testSite {
	s := newTestSite(t)
	s.start(s.configureInstead(localServiceKeys+keys), Options{})
	for _, name := range []string{"ada", "root"} {
		_, err := s.Admin().Do(t.Context(), admin.NewUser{Name: name, Password: rightPassword, Admin: name == "root"})
		s.must(err)
	}
	return s
}

// A sieveClient sends a command of ManageSieve, and returns the whole answer. "" only reads.
type sieveClient func(command string) string

// connectSieve returns a client and the greeting.
func (s *testSite) connectSieve() (sieveClient, string) {
	conn, err := net.Dial("tcp", s.Addresses()[config.ProtocolManageSieve])
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(testTimeout))
	lines := bufio.NewScanner(conn)
	client := func(command string) (answer string) {
		if command != "" {
			fmt.Fprint(conn, command+"\r\n")
		}
		for lines.Scan() {
			answer += lines.Text() + "\n"
			if !strings.HasPrefix(lines.Text(), `"`) {
				break
			}
		}
		return answer
	}
	return client, client("")
}

func (s *testSite) logInToSieve(identity, user, password string) sieveClient {
	s.t.Helper()
	client, _ := s.connectSieve()
	plain := base64.StdEncoding.EncodeToString([]byte(identity + "\x00" + user + "\x00" + password))
	client.expect(s.t, fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, plain), "OK")
	return client
}

func (c sieveClient) expect(t *testing.T, command, want string) {
	t.Helper()
	if got := c(command); !strings.Contains(got, want) {
		t.Errorf("%s: %q, want %q", command, got, want)
	}
}

// TestLocalServicesNeedWriteAccess: both protocols can change mail, so read-only passwords do not open them.
func TestLocalServicesNeedWriteAccess(t *testing.T) {
	t.Parallel()
	s := runLocalServices(t, "")
	for scope, want := range map[string]bool{"imap": true, "imap-read": false, "smtp": false} {
		password := s.issue("ada", scope, scope)
		for _, protocol := range []string{config.ProtocolManageSieve, config.ProtocolPOP3} {
			if got := s.admits(protocol, "ada", password); got != want {
				t.Errorf("%s admits an app password for %s: %v", protocol, scope, got)
			}
		}
	}
}

func TestScriptChangesNameTheirCredential(t *testing.T) {
	t.Parallel()
	s := runLocalServices(t, "")
	s.logInToSieve("", "ada", s.issue("ada", "Phone", "imap")).expect(t, `PUTSCRIPT "a" "redirect \"thief@example.com\";"`, "OK")
	s.logInToSieve("ada", "root", rightPassword).expect(t, `SETACTIVE "a"`, "OK")
	for _, want := range []string{
		`"user":"ada@example.org","via":"managesieve","app_password":"Phone","remote":"127.0.0.1"`,
		`"user":"ada@example.org","via":"managesieve","authcid":"root@example.org","remote":"127.0.0.1"`,
	} {
		if !s.lines.has(want) {
			t.Errorf("the log lacks %s", want)
		}
	}
}

// TestManageSieveConfirmsItsLogin: a new password holds before its event has arrived (P10).
func TestManageSieveConfirmsItsLogin(t *testing.T) {
	t.Parallel()
	s := runLocalServices(t, "")
	own := s.logInToSieve("", "ada", rightPassword)
	agent := s.logInToSieve("ada", "root", rightPassword)

	s.replaceHashSilently("ada@example.org", "another password")
	own.expect(t, `PUTSCRIPT "own" "keep;"`, "BYE")
	agent.expect(t, `PUTSCRIPT "first" "keep;"`, "OK")
	s.replaceHashSilently("root@example.org", "another password")
	agent.expect(t, `PUTSCRIPT "second" "keep;"`, "BYE")

	scripts, err := s.Admin().Do(t.Context(), admin.GetScripts{User: "ada"})
	if _, ok := scripts.Texts["first"]; err != nil || !ok || len(scripts.Texts) != 1 {
		t.Errorf("the scripts are %q, %v", scripts, err)
	}
}

// TestStoreLeavesBackendsCapabilities: neither the store nor a login there changes a proxy's greeting.
func TestStoreLeavesBackendsCapabilities(t *testing.T) {
	t.Parallel()
	const offered = `"SIEVE" "fileinto editheader"`
	backend := serveLines(t, offered+"\r\nOK", func(string) string { return "" })
	const upstream = "[[upstream]]\nname = 'old'\naddress = '127.0.0.1:1'\ntls = 'none'\nusers = ['far@example.org']\nmanagesieve = %q\n"
	s := runLocalServices(t, fmt.Sprintf(upstream, backend))
	s.logInToSieve("", "ada", rightPassword).expect(t, "CAPABILITY", "vacation")
	if _, greeting := s.connectSieve(); !strings.Contains(greeting, offered) {
		t.Errorf("the greeting is %q", greeting)
	}
}
