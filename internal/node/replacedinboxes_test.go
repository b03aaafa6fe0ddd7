package node

import (
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

func (s *testSite) replaceInboxes(address string) {
	server := s.proxy.Health().Server("mail", address)
	for _, account := range []string{"ada", "bob", "cat"} {
		server.OpenedInbox(account, 1)
		server.OpenedInbox(account, 2)
	}
}

func (s *testSite) listsReplacedInboxes() bool {
	list, err := s.newServers().Servers(s.t.Context())
	s.must(err)
	return slices.ContainsFunc(list.Servers[0].Problems, func(p admin.ServerProblem) bool {
		return p.State == admin.ServerReplaced
	})
}

func (s *testSite) setServerState(address, state string) admin.Decided {
	decided, err := s.newServers().Change(s.t.Context(), admin.ChangeServer{Server: address, State: &state})
	s.must(err)
	return decided
}

func TestReplacedInboxesOutlastMaintenance(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0")
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s']\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort()), "", cluster.Key{})
	s.replaceInboxes(backend.imap)
	for i, step := range []struct {
		before   string
		reported bool
	}{
		{director.Draining, true},
		{director.Down, true},
		{serverUp, false},
		{director.Down, false},
	} {
		s.setServerState(backend.imap, step.before)
		warning := s.setServerState(backend.imap, serverUp).Warning
		if s.listsReplacedInboxes() != step.reported || (warning != "") != step.reported {
			t.Errorf("step %d: listed: %t; warning: %q", i, s.listsReplacedInboxes(), warning)
		}
	}
}

func TestAnotherNodeDismissesReplacedInboxes(t *testing.T) {
	t.Parallel()
	backend, key := startFakeBackend(t, "127.0.0.1", "0"), cluster.NewKey()
	keys := fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort())
	first := runDeliveringProxy(t, keys, "n1", key)
	second := runDeliveringProxy(t, keys, "n2", key, first)
	first.replaceInboxes(backend.imap)
	testwait.Until(t, "the other node lists the report", second.listsReplacedInboxes)
	second.setServerState(backend.imap, serverUp)
	testwait.Until(t, "the report has ended", func() bool { return !first.listsReplacedInboxes() })
}
