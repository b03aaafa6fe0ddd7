package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A fakeBackend greets on its IMAP port, and accepts mail for all recipients whose names begin with
// "user". It defers the mail of others after DATA, like Dovecot for system accounts.
type fakeBackend struct {
	imap, lmtp string
	afterDot   atomic.Pointer[func()] // if set, it is called before the reply to a message

	mu       sync.Mutex
	refusal  string   // the reply to each RCPT, unless it is empty
	offered  []string // the recipients of the null sender
	messages int
}

func listenAndServe(t *testing.T, address string, talk func(c net.Conn)) (string, error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return "", err
	}
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	context.AfterFunc(t.Context(), func() { ln.Close() })
	serving.Go(func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			serving.Go(func() {
				defer c.Close()
				defer context.AfterFunc(t.Context(), func() { c.Close() })()
				talk(c)
			})
		}
	})
	return ln.Addr().String(), nil
}

// startFakeBackend listens at a loopback address. lmtpPort may be "0".
func startFakeBackend(t *testing.T, host, lmtpPort string) *fakeBackend {
	b := new(fakeBackend)
	var err error
	b.lmtp, err = listenAndServe(t, net.JoinHostPort(host, lmtpPort), b.talkLMTP)
	if err != nil {
		t.Skip("cannot listen: ", err) // some systems have only 127.0.0.1
	}
	b.imap, err = listenAndServe(t, net.JoinHostPort(host, "0"), func(c net.Conn) {
		fmt.Fprint(c, "* OK [CAPABILITY IMAP4rev1] ready\r\n")
		for lines := bufio.NewScanner(c); lines.Scan(); {
			tag, _, _ := strings.Cut(lines.Text(), " ")
			fmt.Fprintf(c, "%s OK done\r\n", tag)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *fakeBackend) talkLMTP(c net.Conn) {
	text := textproto.NewConn(c)
	text.PrintfLine("220 ready")
	var isCallout bool
	var recipient string
	for line, err := text.ReadLine(); err == nil; line, err = text.ReadLine() {
		reply := "250 ok"
		if line == "DATA" {
			text.PrintfLine("354 go on")
			text.ReadDotBytes()
			if hook := b.afterDot.Load(); hook != nil {
				(*hook)()
			}
		}
		b.mu.Lock()
		switch {
		case strings.HasPrefix(line, "MAIL"):
			isCallout = strings.Contains(line, "<>")
		case strings.HasPrefix(line, "RCPT"):
			recipient = strings.Trim(strings.TrimPrefix(line, "RCPT TO:"), "<>")
			if isCallout {
				b.offered = append(b.offered, recipient)
			}
			if b.refusal != "" {
				reply = b.refusal
			}
		case line == "DATA" && strings.HasPrefix(recipient, "user"):
			b.messages++
		case line == "DATA":
			reply = "451 4.3.0 Temporary internal error"
		}
		b.mu.Unlock()
		text.PrintfLine("%s", reply)
	}
}

func (b *fakeBackend) refuse(reply string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refusal = reply
}

func (b *fakeBackend) seen() (offered []string, messages int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.offered), b.messages
}

func (b *fakeBackend) lmtpPort() string {
	_, port, _ := net.SplitHostPort(b.lmtp)
	return port
}

// runDeliveringProxy runs a node with an LMTP listener. It joins a cluster unless name is empty.
func runDeliveringProxy(t *testing.T, upstreamKeys, name string, key cluster.Key, join ...*testSite) *testSite {
	s := newTestSite(t)
	c := s.configure("store.kind = 'none'\n[[upstream]]\nname = 'mail'\ntls = 'none'\nusers = ['*']\n" + upstreamKeys)
	c.Listen = append(c.Listen, config.Listen{Address: "127.0.0.1:0", Protocol: config.ProtocolLMTP})
	if name != "" {
		s.write("cluster.keys", key.String()+"\n")
		c.Cluster.Enabled, c.Cluster.Name, c.Cluster.KeysFile = true, name, s.path("cluster.keys")
		c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
		for _, other := range join {
			c.Cluster.Join = append(c.Cluster.Join, other.member.GossipAddress().String())
		}
	}
	return s.start(c, Options{})
}

// sendMail delivers a message by LMTP, and returns the code of the last reply.
func (s *testSite) sendMail(user string) (code int) {
	s.t.Helper()
	err := rawclient.Deliver(s.Addresses()["lmtp"], "\r\ntext\r\n", user+"@example.org")
	if refusal, ok := errors.AsType[*textproto.Error](err); ok {
		return refusal.Code
	}
	s.must(err)
	return 250
}

func (s *testSite) deliverToUsers(n int) {
	s.t.Helper()
	for i := range n {
		testwait.Until(s.t, "mail is delivered", func() bool { return s.sendMail(fmt.Sprint("user", i)) == 250 })
	}
}

// TestOutageAtStandby: the other node has delivered all mail. Its recipients tell broken accounts from
// an outage.
func TestOutageAtStandby(t *testing.T) {
	t.Parallel()
	backend, key := startFakeBackend(t, "127.0.0.1", "0"), cluster.NewKey()
	keys := fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort())
	active := runDeliveringProxy(t, keys, "n1", key)
	standby := runDeliveringProxy(t, keys, "n2", key, active)
	testwait.Until(t, "the nodes are connected", func() bool { return len(standby.member.Peers().Others()) == 1 })
	active.deliverToUsers(5)

	for _, account := range []string{"mail", "news", "backup"} {
		standby.sendMail(account)
	}
	testwait.Until(t, "the accounts are listed, without an alert", func() bool {
		problems := standby.checkStatus().Problems
		isListed := func(p status.Problem) bool { return p.Isolated && strings.Contains(p.Text, "never worked") }
		isCritical := func(p status.Problem) bool { return p.Severity == status.Critical }
		return slices.ContainsFunc(problems, isListed) && !slices.ContainsFunc(problems, isCritical)
	})

	backend.refuse("550 5.1.1 No such user")
	standby.sendMail("user4")
	awaitProblem(t, standby.Server, `backend_failing mail/`+backend.lmtp+`: in a test, it has refused 5 recipients`)
	offered, messages := backend.seen()
	distinct := slices.Compact(slices.Sorted(slices.Values(offered[:3])))
	if len(distinct) != 3 || slices.Contains(distinct, "user4@example.org") || messages != 5 {
		t.Errorf("the callout has offered %q, and the backend has %d messages; want three other users first, and 5", offered, messages)
	}

	awaitProblem(t, active.Server, `backend_failing mail/`+backend.lmtp+`: in a test`)
	for _, s := range []*testSite{active, standby} {
		if code := s.sendMail("user0"); code != 451 {
			t.Errorf("during the outage: got %d, want 451", code)
		}
	}
	backend.refuse("")
	active.deliverToUsers(1)
	testwait.Until(t, "the delivery has ended the verdict on both nodes", func() bool {
		return !standby.director.RefusesAll(backend.lmtp) && !active.director.RefusesAll(backend.lmtp)
	})
}

// TestDismissedOutage: the users were removed on purpose, so their mail must bounce again.
func TestDismissedOutage(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0")
	s := runDeliveringProxy(t, fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort()), "", cluster.Key{})
	s.deliverToUsers(5)
	backend.refuse("550 5.1.1 No such user")
	testwait.Until(t, "mail is deferred", func() bool { return s.sendMail("user0") == 451 })

	_, err := s.newServers().Change(t.Context(), admin.ChangeServer{Server: "mail/" + backend.lmtp, State: new(serverUp)})
	s.must(err)
	code := s.sendMail("user0")
	if left := s.calloutOf(t.Context(), backend.lmtp).Candidates; code != 550 || len(left) > 0 {
		t.Errorf("got %d, and the candidates %v; want 550 and none", code, left)
	}
}

// TestServerReturns: after maintenance, "upstream up" starts a callout, and only that ends a verdict.
func TestServerReturns(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0")
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s']\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort()), "", cluster.Key{})
	s.deliverToUsers(5)
	for i, step := range []struct {
		state, reply string
		want         int
	}{
		{director.Draining, "550 5.1.1 No such user", 451},
		{director.Down, "550 5.1.1 No such user", 451},
		{director.Draining, "552 5.2.2 Mailbox full", 552}, // it knows its users again
	} {
		_, err := s.director.Decide(t.Context(), director.State+"mail/"+backend.imap, step.state)
		s.must(err)
		marker := fmt.Sprint("unconfigured", i) // its verdict leads to a callout without candidates
		s.director.BeginRefusal(marker, callout.Verdict{})
		testwait.Until(t, "the node has followed both decisions", func() bool {
			return s.frontends.Stages.Callouts.Status(marker).NoneAccepted
		})

		backend.refuse(step.reply)
		_, err = s.newServers().Change(t.Context(), admin.ChangeServer{Server: backend.imap, State: new(serverUp)})
		s.must(err)
		testwait.Until(t, "the verdict is right before any mail", func() bool {
			return s.director.RefusesAll(backend.lmtp) == (step.want == 451)
		})
		if code := s.sendMail("user0"); code != step.want {
			t.Errorf("step %d: got %d, want %d", i, code, step.want)
		}
	}
}

// TestOutageAfterRestart: the only node that has delivered mail is replaced, and its first mail bounces.
func TestOutageAfterRestart(t *testing.T) {
	t.Parallel()
	backend, key := startFakeBackend(t, "127.0.0.1", "0"), cluster.NewKey()
	keys := fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort())
	active := runDeliveringProxy(t, keys, "n1", key)
	active.deliverToUsers(5)
	standby := runDeliveringProxy(t, keys, "n2", key, active)
	testwait.Until(t, "the standby knows the recipients", standby.frontends.Stages.CanCallOut)
	active.stop()

	restarted := runDeliveringProxy(t, keys, "n3", key, standby)
	backend.refuse("550 5.1.1 No such user")
	testwait.Until(t, "the node knows the standby", func() bool { return len(restarted.member.Peers().Others()) == 1 })
	restarted.sendMail("user4")
	testwait.Until(t, "the outage is critical", func() bool {
		isOutage := func(p status.Problem) bool { return p.Severity == status.Critical && p.Kind == status.BackendFailing }
		return slices.ContainsFunc(restarted.checkStatus().Problems, isOutage)
	})
}

// TestOutageInPool: after the callout, mail goes to the other server, or is deferred if that refuses it too.
func TestOutageInPool(t *testing.T) {
	t.Parallel()
	for _, bothRefuse := range []bool{false, true} {
		t.Run(fmt.Sprint("both refuse: ", bothRefuse), func(t *testing.T) {
			t.Parallel()
			a := startFakeBackend(t, "127.0.0.2", "0")
			b := startFakeBackend(t, "127.0.0.3", a.lmtpPort())
			s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s', '%s']\nlmtp = ':%s'\n", a.imap, b.imap, a.lmtpPort()), "", cluster.Key{})
			const users = 40
			s.deliverToUsers(users)
			servers := s.frontends.Stages.Recipients(0)

			a.refuse("550 5.1.1 No such user")
			if bothRefuse {
				b.refuse("550 5.1.1 No such user")
			}
			var victim string
			for name, recipient := range servers {
				if recipient.Server == a.lmtp {
					victim, _, _ = strings.Cut(name, "@")
				}
			}
			s.sendMail(victim)
			testwait.Until(t, "the callouts have failed", func() bool {
				return s.director.RefusesAll(a.lmtp) && s.director.RefusesAll(b.lmtp) == bothRefuse
			})
			testwait.Until(t, "the mail is delivered if possible", func() bool {
				code := s.sendMail(victim)
				if code >= 500 {
					t.Fatalf("got %d", code)
				}
				return code == 250 || bothRefuse
			})
		})
	}
}

// TestCalloutOfLocalRecipients: if the node itself refuses mail, the callout only looks the recipients up.
func TestCalloutOfLocalRecipients(t *testing.T) {
	s := runSite(t, "")
	addUsers(t, s.Server, "ada")
	gone := []string{"x@example.org", "y@example.org", "z@example.org"}
	c := s.calloutOf(t.Context(), callout.ThisNode)
	c.Candidates = mapped(append(gone, "ada@example.org"), func(name string) callout.Candidate { return callout.Candidate{Name: name} })
	result := c.Run(t.Context())
	if !result.Accepted {
		t.Errorf("with an existing user: got %+v", result)
	}
	c.Candidates = c.Candidates[:len(gone)]
	result = c.Run(t.Context())
	if !slices.Equal(result.Refused, gone) || mailbox.KindOf(result.Err) != mailbox.NonExistent {
		t.Errorf("with three unknown users: got %+v", result)
	}
}

// TestNodeWithoutIMAP: it starts, and says so in all places.
func TestNodeWithoutIMAP(t *testing.T) {
	s := newTestSite(t)
	c := s.configure("")
	if slices.Contains(Warnings(c, s.path("config.toml")), noIMAPWarning) {
		t.Error("a node with IMAP gets the warning")
	}
	c.Listen[0].Protocol = config.ProtocolLMTP
	if !slices.Contains(Warnings(c, s.path("config.toml")), noIMAPWarning) {
		t.Error("check-config does not warn")
	}
	s.start(c, Options{})
	testwait.Until(t, "the log has a warning", func() bool { return s.lines.has("no IMAP listener is configured") })
	isNote := func(p status.Problem) bool { return p.Kind == status.NoIMAPListener && p.Severity == status.Note }
	if problems := s.checkStatus().Problems; !slices.ContainsFunc(problems, isNote) {
		t.Errorf("got %+v, want a note", problems)
	}
}

func TestCalloutAnswer(t *testing.T) {
	refusal := &smtp.SMTPError{Code: 451, Message: "user lookup timeout"}
	timeout := &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
	for failure, want := range map[error]error{refusal: refusal, timeout: callout.ErrTimeout} {
		if got := calloutAnswer(failure); !errors.Is(got, want) {
			t.Errorf("%v: got %v, want %v", failure, got, want)
		}
	}
}
