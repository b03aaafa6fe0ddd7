package node

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// TestMovesOfUsers: administrators see and change the server of a user in a pool. A local user has
// none.
func TestMovesOfUsers(t *testing.T) {
	t.Parallel()
	s := runSite(t, `upstream = [
		{ name = "pool", servers = ["127.0.0.1:1", "127.0.0.1:2"], users = ["*@pool.example"], keep_together = "domain" },
		{ name = "other", servers = ["127.0.0.1:3"], users = ["*@other.example"], keep_together = "domain" },
	]`)
	ctx, pools := t.Context(), s.Admin().Director
	serverOf := func(user string) admin.UserServer {
		t.Helper()
		server, err := pools.ServerOf(ctx, user)
		s.must(err)
		return server
	}

	if got := serverOf("local@example.org"); got.Upstream != "" {
		t.Errorf("a local user: %+v", got)
	}
	_, err := pools.Move(ctx, "local@example.org", "127.0.0.1:1")
	s.fails(err, "is a local user")
	_, err = pools.Move(ctx, "local@example.org", "")
	s.must(err)

	_, err = pools.Move(ctx, "ada@pool.example", "127.0.0.1:2")
	s.must(err)
	if got := serverOf("bob@pool.example"); got.Moved != "pool/127.0.0.1:2" {
		t.Errorf("a user of the same domain: %+v", got)
	}

	_, err = pools.Move(ctx, "eve@pool.example", "other")
	s.must(err)
	if got := s.director.Decided(director.Moved + "other/pool.example"); got != "" {
		t.Errorf("a move to another upstream concerns the domain: %s", got)
	}
}

// TestProblemsOfServers: an unreachable server is not also reported for its IMAP service.
func TestProblemsOfServers(t *testing.T) {
	cause := errors.New("refused")
	problems := serverProblems([]health.Status{
		{Service: health.IMAP, State: health.Failing, Err: cause},
		{Service: health.LMTP, State: health.Failing, Err: cause},
	}, true)
	if len(problems) != 1 || problems[0].Service != string(health.LMTP) {
		t.Errorf("%+v", problems)
	}
}

// TestChangesOfServers: wrong values are refused, and so is the loss of a pool's last server.
func TestChangesOfServers(t *testing.T) {
	t.Parallel()
	s := runSite(t, `upstream = [{ name = "pool", servers = ["127.0.0.1:1"], users = ["*"] }]`)
	change := func(o admin.ChangeServer) error {
		o.Server = "127.0.0.1:1"
		_, err := s.Admin().Director.Change(t.Context(), o)
		return err
	}
	s.fails(change(admin.ChangeServer{Weight: new(-1)}), "weight -1")
	s.must(change(admin.ChangeServer{Weight: new(0)}))
	list, err := s.Admin().Director.Servers(t.Context())
	s.must(err)
	if list.Servers[0].Weight != 0 {
		t.Errorf("the list has the weight %d", list.Servers[0].Weight)
	}
	s.fails(change(admin.ChangeServer{State: new("off")}), "allowed: up, draining, down")
	s.fails(change(admin.ChangeServer{State: new("down"), UnlessLast: true}), "is the last server")
	s.must(change(admin.ChangeServer{State: new("draining")}))
	s.must(change(admin.ChangeServer{State: new("down"), UnlessLast: true})) // it is no longer in use
}
