package node

import (
	"context"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// The steps of the server need no connection to the backend.
const (
	migrationKeys = `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["ada@example.org"] }]`
	migrant       = "ada@example.org"
)

// A reservation is a migration as the command holds it.
type reservation struct {
	site *testSite
	plan migrationplan.Plan
	end  func()
}

func (s *testSite) reserve(user, to string) (*reservation, error) {
	ctx, cancel := context.WithCancel(s.t.Context())
	plans := make(chan migrationplan.Plan)
	ended := make(chan error, 1)
	go func() {
		ended <- s.migrations.Begin(ctx, migrationplan.Request{User: user, To: to}, func(p migrationplan.Plan) { plans <- p })
	}()
	select {
	case err := <-ended:
		cancel()
		return nil, err
	case p := <-plans:
		end := sync.OnceFunc(func() {
			cancel()
			s.must(<-ended)
		})
		s.t.Cleanup(end)
		return &reservation{s, p, end}, nil
	}
}

func (s *testSite) mustReserve(user, to string) *reservation {
	s.t.Helper()
	r, err := s.reserve(user, to)
	s.must(err)
	return r
}

func (r *reservation) step(action string, limit time.Duration) error {
	step := migrationplan.Step{User: r.plan.User, ID: r.plan.ID, Action: action, Limit: limit}
	return r.site.migrations.Continue(r.site.t.Context(), step)
}

func (s *testSite) addMigrant(name string, aliases ...string) {
	_, err := s.admin.Do(s.t.Context(), admin.NewUser{Name: name, Password: "correct horse", Aliases: aliases})
	s.must(err)
}

func TestMigrationNeedsItsPause(t *testing.T) {
	t.Parallel()
	s := runSite(t, migrationKeys)
	_, err := s.reserve(migrant, placement.LocalName)
	s.fails(err, "could not log in")
	s.addMigrant(migrant)

	r := s.mustReserve(migrant, placement.LocalName)
	_, err = s.reserve(migrant, placement.LocalName)
	s.fails(err, "another command")
	s.must(r.step(migrationplan.Claim, 0))
	s.must(r.step(migrationplan.Pause, time.Millisecond))
	testwait.Until(t, "the pause expires", func() bool { return !s.gate.Paused(migrant, r.plan.ID) })
	s.fails(r.step(migrationplan.Pause, time.Hour), "paused already")
	s.fails(r.step(migrationplan.Switch, 0), "expired")
	if !s.proxy.Serves(migrant) || s.director.Switching(migrant) != nil {
		t.Errorf("after the refusal: got %+v, want the user at the source", s.director.PlacementOf(migrant))
	}
	r.end()

	r = s.mustReserve(migrant, placement.LocalName)
	s.must(r.step(migrationplan.Pause, time.Hour))
	r.end() // as if the command were killed
	if !r.plan.Claimed || s.gate.Paused(migrant, r.plan.ID) {
		t.Errorf("got claimed = %v and a lasting pause = %v, want true and false", r.plan.Claimed, s.gate.Paused(migrant, r.plan.ID))
	}
	s.fails(r.step(migrationplan.Switch, 0), "has ended")

	r = s.mustReserve(migrant, placement.LocalName)
	s.must(r.step(migrationplan.Pause, time.Hour))
	s.must(r.step(migrationplan.Switch, 0))
	s.fails(r.step(migrationplan.Claim, 0), "has ended")
	r.end()
	s.stop()

	s.start(s.configure(migrationKeys), Options{})
	r = s.mustReserve(migrant, placement.LocalName)
	if !r.plan.Arrived {
		t.Errorf("after a restart: got %+v, want a user who has arrived", r.plan)
	}
	s.fails(r.step(migrationplan.Claim, 0), "has ended")
}

// TestUnfinishedMigrantKeepsName: the record belongs to the name, which a restored user has again.
func TestUnfinishedMigrantKeepsName(t *testing.T) {
	t.Parallel()
	s := runSite(t, migrationKeys)
	s.addMigrant(migrant)
	r := s.mustReserve(migrant, placement.LocalName)
	s.must(r.step(migrationplan.Claim, 0))
	r.end()
	_, err := s.admin.Do(t.Context(), admin.RemoveUser{User: migrant})
	s.must(err)

	_, err = s.admin.Do(t.Context(), admin.RestoreUser{User: migrant, As: "other@example.org"})
	s.fails(err, "is unfinished")
	_, err = s.admin.Do(t.Context(), admin.RestoreUser{User: migrant})
	s.must(err)
}

func TestMigrantOfSourceCanLogIn(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("users", migrant+":{PLAIN}correct horse\n")
	s.start(s.configure(migrationKeys+"\nauth.source = [{ name = 'file', kind = 'passwd-file', file = 'users' }]"), Options{})
	r := s.mustReserve(migrant, placement.LocalName)
	copied, err := s.local.User(t.Context(), migrant)
	s.must(err)
	s.must(r.step(migrationplan.Pause, time.Hour))
	s.must(r.step(migrationplan.Switch, 0))
	u, err := s.auth.Authenticate(t.Context(), netip.Addr{}, auth.Credentials{User: migrant, Password: "correct horse"})
	if err != nil || u.Account != copied.Account {
		t.Errorf("got the account %v and %v, want %v", u.Account, err, copied.Account)
	}
}

// TestLeftStore: no way leads to the old account of a user who has left the built-in store.
func TestLeftStore(t *testing.T) {
	t.Parallel()
	const user, alias = "bob@example.org", "robert@example.org"
	s := runSite(t, migrationKeys)
	s.addMigrant(user, alias)
	login := auth.Credentials{User: alias, Password: "correct horse"}
	_, err := s.auth.Authenticate(t.Context(), netip.Addr{}, login)
	s.must(err)

	r := s.mustReserve(user, "far")
	s.must(r.step(migrationplan.Pause, time.Hour))
	s.failsWithKind(s.lmtp.Deliver(t.Context(), alias, "", strings.NewReader("\r\n")), mailbox.Unavailable)
	s.must(r.step(migrationplan.Switch, 0))
	r.end()
	_, err = s.auth.Authenticate(t.Context(), netip.Addr{}, login)
	s.fails(err, "connect to backend")
	_, err = s.admin.Do(t.Context(), admin.MoveToServer{User: user})
	s.fails(err, "would lose all mail")
	s.stop()

	stopped, err := OpenAdmin(t.Context(), s.config.Load(), zerolog.Nop())
	s.must(err)
	defer stopped.Close()
	s.fails(stopped.Delivery.Deliver(t.Context(), user, "", strings.NewReader("\r\n")), "was migrated")
}

// TestMissingMigrantWithoutServer: "imapd deliver" must not bounce the mail either.
func TestMissingMigrantWithoutServer(t *testing.T) {
	t.Parallel()
	s := runSite(t, migrationKeys)
	s.addMigrant(migrant)
	_, err := s.migrations.Override(t.Context(), migrant, placement.LocalName)
	s.must(err)
	_, err = s.admin.Do(t.Context(), admin.RemoveUser{User: migrant})
	s.must(err)
	s.stop()

	stopped, err := OpenAdmin(t.Context(), s.configure(strings.Replace(migrationKeys, "ada@", "bob@", 1)), zerolog.Nop())
	s.must(err)
	defer stopped.Close()
	s.fails(stopped.Delivery.Deliver(t.Context(), migrant, "", strings.NewReader("\r\n")), "was migrated")
}

// TestDetailOfMigratedUser: the pattern "*" also matches the address with its detail, and without its domain.
func TestDetailOfMigratedUser(t *testing.T) {
	t.Parallel()
	s := runSite(t, `upstream = [{ name = "far", address = "127.0.0.1:1", lmtp = ":1", users = ["*"] }]`)
	s.addMigrant(migrant)
	r := s.mustReserve(migrant, "local")
	s.must(r.step(migrationplan.Pause, time.Hour))
	s.must(r.step(migrationplan.Switch, 0))
	r.end()
	s.must(s.lmtp.Deliver(t.Context(), "ada+lists@example.org", "", strings.NewReader("\r\n")))
}
