package coordinator

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
)

var (
	eastServers = []string{"127.0.0.2:1", "127.0.0.3:1"}
	allSteps    = []string{migrationplan.Claim, migrationplan.Pause, migrationplan.Switch}
)

func (l *lab) decide(key, value string) {
	l.t.Helper()
	_, err := l.last().o.Director.Decide(l.t.Context(), key, value)
	l.must(err)
	synctest.Sleep(time.Second)
}

// loginServer returns the server on which a login at the last node opens the migrant's mail.
func (l *lab) loginServer() string {
	l.t.Helper()
	s, err := l.last().o.Proxy.StorageOf(l.t.Context(), migrant)
	l.must(err)
	s.Release()
	return s.Address
}

func otherEastServer(address string) string { return eastServers[1-slices.Index(eastServers, address)] }

// TestPoolChoosesServer: the copy, the first login and a repeated command all use one server.
func TestPoolChoosesServer(t *testing.T) {
	for prefix, values := range map[string][]string{director.State: {director.Draining, director.Down}, director.Weight: {"0"}} {
		for _, value := range values {
			for _, unused := range eastServers {
				inLab(t, func(l *lab) {
					l.decide(prefix+"east/"+unused, value)
					l.decide(director.Moved+migrant, oldBackend) // the pool does not serve such a user

					first := l.migrateTo("east", allSteps...)
					l.must(first.end())
					repeated := l.migrateTo("east/" + unused)

					want := otherEastServer(unused)
					got := []string{first.plan.Target.Address, l.loginServer(), repeated.plan.Target.Address}
					if !slices.Equal(got, []string{want, want, want}) {
						l.t.Errorf("%s%s is %s: the servers are %v", prefix, unused, value, got)
					}
				})
			}
		}
	}
}

func TestPoolChoosesServerOfFormerSource(t *testing.T) {
	inLab(t, func(l *lab) {
		l.decide(director.Moved+migrant, "east")
		first := l.migrateTo("west", allSteps...)
		l.must(first.end())
		l.decide(director.State+"east/"+first.plan.Source.Address, director.Down)

		repeated := l.migrateTo("west")
		if got := repeated.plan.Source.Address; got != otherEastServer(first.plan.Source.Address) {
			l.t.Errorf("late mail is looked for on %s", got)
		}
	})
}

func TestNamedServer(t *testing.T) {
	inLab(t, func(l *lab) {
		named := "east/" + eastServers[0]
		l.decide(director.State+named, director.Draining)
		c := l.migrateTo(named, migrationplan.Claim)
		if c.plan.Target.Address != eastServers[0] {
			l.t.Errorf("the copy goes to %s", c.plan.Target.Address)
		}

		l.decide(director.State+named, director.Down)
		l.fails(c.end(), "marked as down")
		_, err := l.nodes[0].beginTo(named)
		l.fails(err, "marked as down")
	})
}

func TestDownEndsCommand(t *testing.T) {
	for _, side := range []func(migrationplan.Plan) placement.Side{
		func(p migrationplan.Plan) placement.Side { return p.Source },
		func(p migrationplan.Plan) placement.Side { return p.Target },
	} {
		inLab(t, func(l *lab) {
			l.decide(director.Moved+migrant, "east")
			c := l.migrateTo("west", migrationplan.Claim, migrationplan.Pause)
			server := side(c.plan)
			l.decide(director.State+server.Upstream+"/"+server.Address, director.Down)

			l.fails(c.end(), "server")
			l.wantDeliveries("east", "east", "east")
		})
	}
}

func TestDrainWaitsForCommand(t *testing.T) {
	inLab(t, func(l *lab) {
		l.decide(director.Moved+migrant, "east")
		c := l.migrate(migrationplan.Claim)
		source := c.plan.Source.Address
		l.decide(director.State+"east/"+source, director.Draining)
		synctest.Sleep(5 * time.Minute)
		if l.loginServer() != source || l.nodes[0].o.Director.Held()["east/"+source] != 1 {
			l.t.Error("the user has left the server during the copy")
		}

		l.must(c.end())
		synctest.Sleep(10 * time.Second)
		if l.loginServer() == source {
			l.t.Error("the user stays after the copy")
		}
	})
}

func TestMovesDuringCommand(t *testing.T) {
	for target, refused := range map[string]bool{newBackend: true, "west": true, "local": true, "east/" + eastServers[0]: false} {
		for _, steps := range [][]string{nil, allSteps[:1], allSteps[:2]} {
			for node := range 2 {
				inLab(t, func(l *lab) {
					l.decide(director.Moved+migrant, "east")
					c := l.migrate(steps...)
					_, plain := l.nodes[node].Move(l.t.Context(), migrant, target)
					_, confirmed := l.nodes[node].Override(l.t.Context(), migrant, target)
					for _, err := range []error{plain, confirmed} {
						if refused {
							l.fails(err, "imapd migrate "+migrant+" --to "+newBackend)
						} else {
							l.must(err)
						}
					}
					synctest.Sleep(time.Second)
					l.must(c.end())
				})
			}
		}
	}
}

// TestMoveBesideSilentCommand: the move succeeds, and the command ends when its node learns of it.
func TestMoveBesideSilentCommand(t *testing.T) {
	for _, steps := range [][]string{nil, allSteps[:1]} {
		inLab(t, func(l *lab) {
			c, err := l.last().begin()
			l.must(err)
			for _, step := range steps {
				l.must(c.step(step))
			}
			l.setFault(checkUser, func(ctx context.Context, _ func() error) error {
				<-ctx.Done()
				return ctx.Err()
			})
			_, err = l.nodes[0].Override(l.t.Context(), migrant, "west")
			l.must(err)
			synctest.Sleep(time.Second)
			l.fails(c.end(), "has moved the user")
		})
	}
}

// TestMoveToTargetOfInterruptedMigration: the copier may have outlived the command.
func TestMoveToTargetOfInterruptedMigration(t *testing.T) {
	const refusal = "its copier may still"
	for to, places := range map[string][]string{newBackend: {newBackend}, "west": {"west", "west/127.0.0.4:1"}} {
		for _, steps := range [][]string{allSteps[:1], allSteps[:2]} {
			inLab(t, func(l *lab) {
				l.must(l.migrateTo(to, steps...).end())
				synctest.Sleep(time.Second)
				for _, n := range l.nodes {
					for _, place := range places {
						_, err := n.Move(l.t.Context(), migrant, place)
						l.fails(err, refusal)
						_, err = n.Override(l.t.Context(), migrant, place)
						l.fails(err, refusal)
					}
				}
				l.wantDeliveries(oldBackend, oldBackend, oldBackend)

				_, err := l.last().Move(l.t.Context(), migrant, "")
				l.must(err)
				l.wantDeliveries(oldBackend, oldBackend, oldBackend)
				_, err = l.last().Override(l.t.Context(), migrant, to)
				l.must(err)
				l.wantDeliveries(to, to, to)
			})
		}
	}
}

// TestGivingUpDoesNotLeadToTarget: the configuration routes the user to the target already.
func TestGivingUpDoesNotLeadToTarget(t *testing.T) {
	inLab(t, func(l *lab) {
		l.decide(director.Moved+migrant, newBackend)
		l.must(l.migrateTo(oldBackend, migrationplan.Claim).end())
		_, err := l.last().Drop(l.t.Context(), []string{migrant, "Ada@example.org"}, true)
		l.must(err)
		l.wantDeliveries(newBackend, newBackend, newBackend)
		l.wantSaved(newBackend, placement.Abandoned)
	})
}

func TestCopierMayReach(t *testing.T) {
	inLab(t, func(l *lab) {
		for _, c := range []struct {
			state, to string
			place     placement.Place
			want      bool
		}{
			{placement.Copying, newBackend, newBackend, true},
			{placement.Switching, newBackend, newBackend, true},
			{placement.Copying, "new/mail2:143", newBackend, true},
			{placement.Copying, "renamed", newBackend, true},
			{placement.Copying, "renamed", placement.Local, false},
			{placement.Copying, newBackend, "west", false},
			{placement.Copying, placement.LocalName, placement.Local, false},
			{placement.Copying, placement.LocalName, newBackend, false},
			{placement.Refused, newBackend, newBackend, false},
			{placement.Abandoned, newBackend, newBackend, false},
			{placement.Done, newBackend, newBackend, false},
		} {
			m := placement.Migration{State: c.state, From: oldBackend, To: c.to}
			if got := l.nodes[0].copierMayReach(m, c.place); got != c.want {
				l.t.Errorf("%+v and a move to %s: got %t", m, c.place, got)
			}
		}
	})
}

func TestGivingUpEndsPause(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		_, err := l.last().Move(l.t.Context(), migrant, "")
		l.must(err)
		synctest.Sleep(time.Second)
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
		l.fails(c.end(), "has moved the user")
	})
}

// TestPauseLastsAsLongAsCommand also checks that the status shows the pause.
func TestPauseLastsAsLongAsCommand(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		synctest.Sleep(pauseLimit / 2)
		l.wantDeliveries(nowhere, nowhere, nowhere)
		showsPause := func(h status.ReportedProblem) bool {
			return h.Subject == "pause" && slices.Equal(h.Users, []string{migrant})
		}
		if !slices.ContainsFunc(l.last().Problems(), showsPause) {
			l.t.Errorf("the status has %+v", l.last().Problems())
		}

		l.setFault(resumeUser, func(context.Context, func() error) error { return context.DeadlineExceeded })
		l.must(c.end())
		synctest.Sleep(commandCheckInterval)
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
	})
}
