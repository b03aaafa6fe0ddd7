package node

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

const plaintextIMAP = "[[listen]]\naddress = '127.0.0.1:0'\nprotocol = 'imap'\n[imap]\nplaintext_auth = 'loopback'\n"

// runningNode starts a node whose IMAP listener takes passwords without TLS.
func runningNode(t *testing.T, tables string) *Server {
	return runConfigured(t, load(t, plaintextIMAP+tables))
}

func runConfigured(t *testing.T, c *config.Config) *Server {
	writeEmptyStores(t, c)
	s, err := Start(t.Context(), c, Options{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- s.Run(t.Context(), nil) }()
	t.Cleanup(func() {
		if err := errors.Join(<-ended, s.Close()); err != nil {
			t.Error(err)
		}
	})
	return s
}

// imapSession sends commands on a new connection, and returns the tagged response to the last one.
func imapSession(t *testing.T, s *Server, commands ...string) (answer string) {
	c, err := net.Dial("tcp", s.Addresses()["imap"])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	lines := bufio.NewScanner(c)
	for _, command := range commands {
		fmt.Fprintf(c, "t %s\r\n", command)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "t ") {
		}
	}
	return lines.Text()
}

func addUsers(t *testing.T, s *Server, names ...string) {
	for _, name := range names {
		if _, err := s.admin.Accounts.Add(t.Context(), auth.NewUser{Name: name, Password: "right-password"}); err != nil {
			t.Fatal(err)
		}
	}
}

// TestStatusOfStagesWithoutKnownCause: no check knows why these commands and logins are refused.
func TestStatusOfStagesWithoutKnownCause(t *testing.T) {
	s := runningNode(t, "")
	users := []string{"ada", "bob", "cat"}
	addUsers(t, s, users...)
	hasNo := func(text string) func() bool {
		return func() bool { return !strings.Contains(problemsOf(t, s), text) }
	}

	for _, user := range users {
		imapSession(t, s, "LOGIN "+user+" right-password", "XLIST", "XLIST", "SELECT Nowhere", "SELECT Nowhere")
	}
	testwait.Until(t, "routine refusals are no problem", hasNo("imap command"))
	for _, user := range users {
		imapSession(t, s, "LOGIN "+user+" right-password", "EXAMINE INBOX", "EXPUNGE", "EXPUNGE")
	}
	awaitProblem(t, s, "stage_failing imap command: 127.0.0.1: EXPUNGE: NO")
	imapSession(t, s, "LOGIN ada right-password", "SELECT INBOX", "EXPUNGE")
	testwait.Until(t, "a success ends the problem", hasNo("imap command"))

	for _, user := range users {
		if err := s.admin.Accounts.SetPassword(t.Context(), user, "another-password"); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "the old password is refused", func() bool {
			return strings.HasPrefix(imapSession(t, s, "LOGIN "+user+" right-password"), "t NO")
		})
	}
	awaitProblem(t, s, "stage_failing imap login: 127.0.0.1: NO [AUTHENTICATIONFAILED]")
}

// TestStatusOfMovedLoadBalancer: its headers come from an unlisted address, and name known clients.
func TestStatusOfMovedLoadBalancer(t *testing.T) {
	s := runningNode(t, "")
	for i, user := range []string{"ada", "bob", "cat"} {
		client := netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})
		login := clientstage.Attempt{Protocol: "imap", Stage: clientstage.Login, Address: client, User: user}
		s.frontends.Stages.Record(login, 0, clientstage.Result{User: user})
		c, err := net.Dial("tcp", s.Addresses()["imap"])
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "PROXY TCP4 %v 192.0.2.9 40000 143\r\n", client)
	}
	testwait.Until(t, "the status has a critical problem that raises an alert", func() bool {
		return slices.ContainsFunc(s.checkStatus().Problems, func(p status.Problem) bool {
			return p.Kind == status.ClientsRefused && p.Severity == status.Critical && !p.Isolated
		})
	})
}

// TestStatusOfSpamAtStandby: only the other node has delivered mail.
func TestStatusOfSpamAtStandby(t *testing.T) {
	t.Parallel()
	active, standby := runTwoMembers(t, cluster.NewKey())
	deliver := func(s *testSite, outcome clientstage.Outcome, recipients ...string) {
		for _, user := range recipients {
			attempt := clientstage.Attempt{Protocol: "lmtp", Stage: clientstage.Delivery, User: user}
			s.frontends.Stages.Record(attempt, 0, clientstage.Result{Outcome: outcome})
		}
	}
	deliver(active, clientstage.OK, "ada")
	standby.learnSuccesses(t.Context())
	deliver(standby, clientstage.Refused, "info", "sales", "office", "contact", "jobs")
	testwait.Until(t, "spam is no symptom", func() bool { return len(standby.symptoms()) == 0 })
}

// TestSlowLoginInTheThrottle: the status and the user's report both name the setting.
func TestSlowLoginInTheThrottle(t *testing.T) {
	t.Parallel()
	c := load(t, plaintextIMAP)
	c.Auth.ThrottleBase = 5 * time.Second
	s := runConfigured(t, c)
	addUsers(t, s, "ada")
	imapSession(t, s, "LOGIN ada wrong-password")
	imapSession(t, s, "LOGIN ada right-password")
	summary, err := s.admin.Do(t.Context(), admin.GetStatus{})
	if got := fmt.Sprint(summary.Notes); err != nil || !strings.Contains(got, "1 slow login") || !strings.Contains(got, "auth.throttle_exempt") {
		t.Errorf("got the notes %s and the error %v, want a slow login with auth.throttle_exempt", got, err)
	}
	report, err := s.admin.Do(t.Context(), admin.ReportUser{User: "ada"})
	if err != nil || len(report.SlowLogins) != 1 || !strings.Contains(fmt.Sprint(report.Problems), "auth.throttle_exempt") {
		t.Errorf("got %+v and the error %v, want a slow login with auth.throttle_exempt", report, err)
	}
}

// TestStatusOfUpstreamThatLeadsBack: a forwarder stands for the load balancer of the nodes.
func TestStatusOfUpstreamThatLeadsBack(t *testing.T) {
	balancer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var forwarding sync.WaitGroup
	t.Cleanup(func() {
		balancer.Close()
		forwarding.Wait()
	})
	upstream := func(name string) string {
		return fmt.Sprintf("[[upstream]]\nname = %q\naddress = %q\ntls = 'none'\nusers = ['*']\n", name, balancer.Addr())
	}
	looping := runningNode(t, upstream("mail"))
	forwarding.Go(func() { forwardTo(balancer, looping.Addresses()["imap"], &forwarding) })
	inFront := runningNode(t, upstream("other"))

	for s, want := range map[*Server]bool{looping: true, inFront: false} {
		summary, err := s.admin.Do(t.Context(), admin.GetStatus{})
		if err != nil || strings.Contains(fmt.Sprint(summary.Problems), "is this node itself") != want {
			t.Errorf("want a loop: %v; got %v, %v", want, summary.Problems, err)
		}
	}

	imapSession(t, looping, "LOGIN ada secret")
	report, err := looping.admin.Do(t.Context(), admin.ReportUser{User: "ada"})
	if got := fmt.Sprintf("%+v", report); err != nil || !strings.Contains(got, balancer.Addr().String()+" leads back to the nodes") {
		t.Errorf("got %s and the error %v, want a login that is refused at the first node", got, err)
	}
}

// forwardTo passes the connections of ln to an address, until ln is closed.
func forwardTo(ln net.Listener, address string, forwarding *sync.WaitGroup) {
	pass := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	for {
		client, err := ln.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", address)
		if err != nil {
			client.Close()
			continue
		}
		forwarding.Go(func() { pass(server, client) })
		forwarding.Go(func() { pass(client, server) })
	}
}

func TestStatusOfUntrustedSASLClient(t *testing.T) {
	s := runningNode(t, "[sasl]\ntrusted = ['192.0.2.1/32']\n[[listen]]\naddress = '127.0.0.1:0'\nprotocol = 'sasl'\n")
	mta, err := net.Dial("tcp", s.Addresses()["sasl"])
	if err != nil {
		t.Fatal(err)
	}
	defer mta.Close()
	awaitProblem(t, s, "sasl.trusted")
}
