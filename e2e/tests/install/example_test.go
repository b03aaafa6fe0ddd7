//go:build linux

package install

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/docstest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const examplePage = "../docs/start/example.md"

// stockDovecot adds system users to a machine with Debian's configuration of Dovecot. Alice is on vacation.
const stockDovecot = `mount -t tmpfs tmpfs /home
for user in alice bob; do
	useradd --create-home $user
	echo "$user:` + e2e.Password + `" | chpasswd
done
echo 'require "vacation"; vacation "Back on Monday.";' | install -o alice /dev/stdin /home/alice/.dovecot.sieve
`

// otherServices replace shellFunctions on the machines of Dovecot and HAProxy, whose packages the host has.
const otherServices = `apt() { :; }
systemctl() {
	case $2 in
	dovecot) dovecot -o log_path=/run/dovecot.log ;;
	haproxy) mkdir -p /run/haproxy; haproxy -f /etc/haproxy/haproxy.cfg ;;
	esac </dev/null >>"$SITE/log" 2>&1
}
`

// A tier has the machines of the complete example. The test's own machine runs Postfix.
type tier struct {
	*site             // its machines are the nodes
	backend, balancer *siteMachine
}

// newTier boots the machines. relay is the address at which Dovecot reaches Postfix.
func newTier(t *testing.T) (_ *tier, relay string) {
	s := newSite(t, 5)
	x := &tier{site: s, backend: s.machines[3], balancer: s.machines[4]}
	s.machines = s.machines[:3]
	relay = net.JoinHostPort(s.outside, "2525")
	s.examples = append(s.examples, "submission_host = 192.0.2.25", "submission_host = "+relay,
		"192.0.2.10", x.balancer.addr, "192.0.2.25", s.outside)
	s.examples = append(s.examples, typedPasswords...)
	for _, node := range s.machines {
		x.run(t, node, fmt.Sprintf("sed -i '1i %s dovecot.example.org' /etc/hosts; sed -i '$d' /etc/hosts", x.backend.addr))
	}
	x.run(t, x.backend, stockDovecot)
	return x, relay
}

func (x *tier) run(t *testing.T, m *siteMachine, script string) string {
	t.Helper()
	if m == x.backend || m == x.balancer {
		script = otherServices + script
	}
	out, err := x.shell(t, m, script)
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return out
}

var printedFingerprint = regexp.MustCompile(`Fingerprint=(\S+)`)

// followExample does what the page says, up to Postfix. It returns the output of the last setup.
func (x *tier) followExample(t *testing.T) (printed string) {
	t.Helper()
	places := map[string][]*siteMachine{
		"# On each node":             x.machines,
		"# On the first node":        x.machines[:1],
		"# On each additional node":  x.machines[1:],
		"# On Dovecot's machine":     {x.backend},
		"# /etc/dovecot/local.conf":  {x.backend},
		"# On HAProxy's machine":     {x.balancer},
		"# /etc/haproxy/haproxy.cfg": {x.balancer},
	}
	for _, b := range docstest.Blocks(t, examplePage) {
		if b.Language == "" || b.Heading == "Dovecot 2.4" || b.Heading == "Postfix" || b.Heading == checkHeading {
			continue
		}
		place, _, _ := strings.Cut(b.Text, "\n")
		if places[place] == nil {
			t.Fatalf("%s:%d: unknown place %q", examplePage, b.Line, place)
		}
		script := b.Text
		if b.Language == "conf" {
			script = "cat >> " + strings.TrimPrefix(place, "# ") + " <<'EOF'\n" + b.Text + "EOF\n"
		}
		for _, m := range places[place] {
			out := x.run(t, m, script)
			t.Logf("line %d on %s:\n%s", b.Line, m.addr, out)
			if found := printedFingerprint.FindStringSubmatch(out); found != nil {
				x.examples = append(x.examples, "FINGERPRINT", found[1])
			}
			if strings.Contains(script, "imapd setup") {
				printed = out
			}
		}
	}
	return printed
}

// file returns a file of the example, with the addresses of the tier.
func (x *tier) file(t *testing.T, name string) string {
	return strings.NewReplacer(x.examples...).Replace(e2e.BlockWith(t, examplePage, "# "+name+"\n"))
}

// comparePrinted checks that setup prints the page's lines, except those that it cannot know.
func (x *tier) comparePrinted(t *testing.T, printed string) {
	t.Helper()
	page := x.file(t, "/etc/haproxy/haproxy.cfg") + x.file(t, "/etc/postfix/main.cf")
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "# /etc/") && !strings.Contains(line, "_maps") {
			e2e.WantOutput(t, printed, line)
		}
	}
	for line := range strings.Lines(x.file(t, "/etc/dovecot/local.conf")) {
		if strings.HasPrefix(line, "login_trusted_networks") || strings.HasPrefix(line, "auth_username_format") {
			e2e.WantOutput(t, printed, line)
		}
	}
}

// idle returns a client in IDLE. It waits until the balancer has a node for it.
func (x *tier) idle(t *testing.T, user string) *e2e.RawConn {
	t.Helper()
	var nc *tls.Conn
	testwait.Until(t, "HAProxy has a node", func() bool {
		var err error
		nc, err = tls.Dial("tcp", x.balancer.addr+":993", &tls.Config{InsecureSkipVerify: true})
		return err == nil
	})
	t.Cleanup(func() { nc.Close() })
	c := e2e.NewRaw(nc)
	c.Until(t, "* OK")
	c.Succeed(t, fmt.Sprintf("LOGIN %s %q", user, e2e.Password))
	c.Succeed(t, "SELECT INBOX")
	c.Say(t, "i IDLE")
	c.Until(t, "+")
	return c
}

// TestCompleteExample runs the commands and files of the page with the real programs, each on its own
// machine. Dovecot and HAProxy have the configuration of Debian's packages.
func TestCompleteExample(t *testing.T) {
	testhost.NeedReal(t)
	e2e.Need(t, "haproxy", "dovecot")
	t.Parallel()
	mta := e2e.NewPostfix(t)
	x, relay := newTier(t)
	x.comparePrinted(t, x.followExample(t))
	service := fmt.Sprintf("%s inet n - y - - smtpd\n", relay)
	// The nodes must offer STARTTLS, which the page's setting only uses if they do.
	main := x.file(t, "/etc/postfix/main.cf") + "lmtp_tls_security_level = encrypt\nlmtp_bind_address = " + x.outside + "\n"
	e2e.Must(t, mta.Start(t.Context(), main, service))
	testwait.Until(t, "the nodes have found each other", func() bool {
		out, _ := x.shell(t, x.machines[0], "imapd cluster members")
		return strings.Count(out, "out+in") == 2
	})
	x.awaitHealth(t)
	x.run(t, x.machines[0], e2e.BlockWith(t, examplePage, "imapd cluster members\n"))
	send := func(to, want string) {
		t.Helper()
		if got := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, to, e2e.Mail("news")); got != want {
			t.Fatalf("mail to %s: got %q, want %q", to, got, want)
		}
	}

	clients := []*e2e.RawConn{x.idle(t, "alice"), x.idle(t, alice), x.idle(t, "alice")}
	send(alice, "")
	for _, c := range clients {
		c.Until(t, "* 1 EXISTS")
	}
	e2e.WantOutput(t, x.run(t, x.machines[0], "imapd who "+alice), x.outside)
	send("nobody@example.org", "RCPT 550")
	send("www-data@example.org", "RCPT 550")

	bob := x.idle(t, "bob")
	x.deliverFromBob(t)
	delivered := time.Now()
	for _, c := range clients {
		c.Until(t, "* 2 EXISTS")
	}
	t.Logf("all clients were notified %v after the delivery", time.Since(delivered))
	bob.Until(t, "* 1 EXISTS")
	e2e.WantOutput(t, x.run(t, x.backend, "cat /var/mail/bob"), "Back on Monday.")

	x.run(t, x.machines[0], `kill -KILL "$(cat /run/imapd.pid)"`)
	client := x.idle(t, "alice")
	send("postmaster@example.org", "")
	client.Until(t, "* 3 EXISTS")
}

// deliverFromBob delivers a mail to Alice through the first node, as Postfix would.
func (x *tier) deliverFromBob(t *testing.T) {
	t.Helper()
	c, err := e2e.DialLMTP(x.machines[0].addr + ":24")
	e2e.Must(t, err)
	defer c.Close()
	e2e.Must(t, c.Say(250, "MAIL FROM:<bob@example.org>"))
	e2e.Must(t, c.Say(250, "RCPT TO:<"+alice+">"))
	e2e.Must(t, c.Say(354, "DATA"))
	e2e.Must(t, c.Say(250, "From: bob@example.org\r\nTo: "+alice+"\r\nSubject: Lunch\r\n\r\nToday?\r\n."))
}

// TestStartPagesAgree: setup writes its file from the flags alone, so the pages lead to the example's
// file if they only leave out flags.
func TestStartPagesAgree(t *testing.T) {
	t.Parallel()
	command := regexp.MustCompile(`(?m)^ *imapd setup ((?:.*\\\n)*.*)`)
	commands := func(page string) (all [][]string) {
		text, err := os.ReadFile("../docs/start/" + page)
		e2e.Must(t, err)
		for _, found := range command.FindAllStringSubmatch(string(text), -1) {
			words := strings.Fields(strings.ReplaceAll(found[1], `\`, ""))
			all = append(all, strings.Split(strings.Join(words, " "), " --"))
		}
		if len(all) != 2 {
			t.Fatalf("%s has the commands %q", page, all)
		}
		return all
	}
	example := commands("example.md")
	common := commands("proxy.md")[0]
	for _, flags := range slices.Concat(commands("proxy.md"), commands("cluster.md"), example) {
		if !slices.Equal(flags[:len(common)], common) {
			t.Errorf("%q does not begin with %q", flags, common)
		}
		for _, flag := range flags {
			if !slices.Contains(slices.Concat(example...), flag) && !strings.HasPrefix(flag, "join ") {
				t.Errorf("the example lacks --%s", flag)
			}
		}
	}
}
