package node

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestSilentLMTP: the list of servers and the status name the same service, in a pool and outside of one.
func TestSilentLMTP(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"servers = ['%s']", "address = '%s'"} {
		t.Run(key[:7], func(t *testing.T) {
			t.Parallel()
			lmtp, err := listenAndServe(t, "127.0.0.1:0", func(c net.Conn) { io.Copy(io.Discard, c) })
			if err != nil {
				t.Fatal(err)
			}
			_, port, _ := net.SplitHostPort(lmtp)
			keys := fmt.Sprintf(key+"\nlmtp = ':%s'\n", startFakeBackend(t, "127.0.0.1", "0").imap, port)
			s := runDeliveringProxy(t, keys, "", cluster.Key{})

			summary, err := s.summarizeStatus(t.Context())
			s.must(err)
			namesLMTP := func(b status.Backend) bool {
				isOwnPort := slices.Equal(b.Services, []string{"lmtp"})
				return b.Label() == "lmtp unreachable" || isOwnPort && b.Label() == "unreachable"
			}
			if !slices.ContainsFunc(summary.Backends, namesLMTP) {
				t.Errorf("the status has %+v", summary.Backends)
			}
			var problems []string
			for _, server := range administer(s, admin.ListServers{}).Servers {
				problems = append(problems, server.Failing...)
				for _, p := range server.Problems {
					problems = append(problems, p.Service+" "+p.State)
				}
			}
			if !slices.Equal(problems, []string{"lmtp unreachable"}) {
				t.Errorf("the list has %q", problems)
			}
		})
	}
}

// TestMoveFromUnansweredWork: the user no longer counts as staying, and the old server is named.
func TestMoveFromUnansweredWork(t *testing.T) {
	t.Parallel()
	const user = "ada@example.org"
	backend := startFakeBackend(t, "127.0.0.1", "0")
	other := startFakeBackend(t, "127.0.0.2", backend.lmtpPort())
	answer := make(chan struct{})
	backend.afterDot.Store(new(func() { <-answer }))
	keys := fmt.Sprintf("servers = ['%s', '%s']\nlmtp = ':%s'\n", backend.imap, other.imap, backend.lmtpPort())
	s := runDeliveringProxy(t, keys, "", cluster.Key{})
	administer(s, admin.MoveToServer{User: user, To: backend.imap})
	delivered := make(chan error)
	go func() { delivered <- rawclient.Deliver(s.Addresses()["lmtp"], "\r\ntext\r\n", user) }()
	defer func() {
		close(answer)
		<-delivered
	}()

	testwait.Until(t, "the user stays", func() bool { return administer(s, admin.ServerOf{User: user}).Unanswered })
	if got := administer(s, admin.ListServers{}).Servers[0].WaitingUsers; !slices.Equal(got, []string{user}) {
		t.Errorf("got the waiting users %q", got)
	}
	if got := administer(s, admin.MoveToServer{User: user, To: backend.imap}).Warning; got != "" {
		t.Errorf("got the warning %q for the same server", got)
	}
	if got := administer(s, admin.MoveToServer{User: user, To: other.imap}).Warning; !strings.Contains(got, "kill -9") {
		t.Errorf("got the warning %q", got)
	}
	found := administer(s, admin.ServerOf{User: user})
	if found.Unanswered || !slices.Equal(found.UnansweredAt, []string{"mail/" + backend.imap}) || found.Configured != "mail" {
		t.Errorf("got %+v", found)
	}
}

// TestOrderOfProblems: it does not depend on the order in which the nodes answer.
func TestOrderOfProblems(t *testing.T) {
	report := admin.UpstreamServer{Problems: []admin.ServerProblem{{Service: "lmtp"}, {Service: "pop3"}}}
	var sums [2]admin.UpstreamServer
	for i, nodes := range [][]string{{"n1", "n2"}, {"n2", "n1"}} {
		for _, node := range nodes {
			addReport(&sums[i], node, report)
		}
	}
	if !slices.Equal(sums[0].Problems, sums[1].Problems) {
		t.Errorf("got %v and %v", sums[0].Problems, sums[1].Problems)
	}
}
