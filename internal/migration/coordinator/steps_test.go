package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

func refusal(context.Context, func() error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Text: "no answer"}
}

func silence(ctx context.Context, _ func() error) error {
	<-ctx.Done()
	return errors.New("no answer")
}

func lostAnswer(ctx context.Context, handle func() error) error {
	_ = handle()
	return silence(ctx, nil)
}

// withEachFault runs a test for each way in which the requests with a subject can fail.
func withEachFault(t *testing.T, subject string, test func(*lab)) {
	for name, f := range map[string]fault{"refusal": refusal, "silence": silence, "lost answer": lostAnswer} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(l *lab) {
				l.setFault(subject, f)
				test(l)
			})
		})
	}
}

func TestSwitch(t *testing.T) {
	inLab(t, func(l *lab) {
		l.last().logIn()
		c := l.migrate(migrationplan.Claim)
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
		l.wantSaved(oldBackend, placement.Copying)

		l.must(c.step(migrationplan.Pause))
		l.wantDeliveries(nowhere, nowhere, nowhere)
		if l.last().connected.Load() {
			l.t.Error("a client has survived the pause")
		}

		l.must(c.step(migrationplan.Switch))
		l.wantDeliveries(newBackend, newBackend, newBackend)
		l.wantSaved(newBackend, placement.Done)
		for _, n := range l.nodes {
			if !n.closedAccount.Load() {
				l.t.Errorf("%s keeps its connections to the source", n.name)
			}
		}
	})
}

func TestFailedReservation(t *testing.T) {
	withEachFault(t, checkUser, func(l *lab) {
		_, err := l.nodes[0].begin()
		l.fails(err, "no answer")
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
		l.wantSaved("", "")

		l.setFault(checkUser, nil)
		l.migrate(migrationplan.Claim)
	})
}

func TestOneCommandForEachUser(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate()
		for _, n := range l.nodes {
			_, err := n.begin()
			l.fails(err, "another command")
		}
		c.end()
		_, err := l.last().begin()
		l.must(err)
	})
}

func TestMissedClaim(t *testing.T) {
	withEachFault(t, placement.Copying, func(l *lab) {
		l.migrate(migrationplan.Claim, migrationplan.Pause, migrationplan.Switch)
		l.wantDeliveries(newBackend, newBackend, newBackend)
	})
}

func TestFailedPause(t *testing.T) {
	withEachFault(t, pauseUser, func(l *lab) {
		c := l.migrate(migrationplan.Claim)
		l.fails(c.step(migrationplan.Pause), "no answer")
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
		l.fails(c.step(migrationplan.Switch), "has ended")
		l.wantSaved(oldBackend, placement.Copying)
	})
}

func TestClientPreventsPause(t *testing.T) {
	inLab(t, func(l *lab) {
		l.last().stubborn.Store(true)
		l.last().logIn()
		c := l.migrate(migrationplan.Claim)
		l.fails(c.step(migrationplan.Pause), "still connected")
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
	})
}

func TestKilledCommand(t *testing.T) {
	inLab(t, func(l *lab) {
		l.migrate(migrationplan.Claim, migrationplan.Pause).end()
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
	})
}

func TestFailedConfirmation(t *testing.T) {
	withEachFault(t, confirmPause, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		l.fails(c.step(migrationplan.Switch), "no answer")
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
		l.wantSaved(oldBackend, placement.Copying)
		if l.last().closedAccount.Load() {
			l.t.Error("the connections to the source were closed")
		}

		c.end()
		l.setFault(confirmPause, nil)
		l.migrate(migrationplan.Pause, migrationplan.Switch)
		l.wantDeliveries(newBackend, newBackend, newBackend)
	})
}

func TestVeto(t *testing.T) {
	for reason, disturb := range map[string]func(*lab){
		"the pause has expired":  (*lab).outlastPause,
		"has not learned":        func(l *lab) { l.setFault(placement.Switching, refusal) },
		"cannot save the switch": func(l *lab) { l.last().breakDisk() },
		"absent nodes":           func(l *lab) { l.setAbsent("n4") },
		"lacks the target":       func(l *lab) { l.last().o.Config().Upstreams[1].Name = "renamed" },
	} {
		t.Run(reason, func(t *testing.T) {
			inLab(t, func(l *lab) {
				c := l.migrate(migrationplan.Claim, migrationplan.Pause)
				disturb(l)
				l.fails(c.step(migrationplan.Switch), reason)
				l.wantDeliveries(oldBackend, oldBackend, oldBackend)
			})
		})
	}
}

func TestUnsavedFirstPhase(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		l.nodes[0].breakDisk()
		l.fails(c.step(migrationplan.Switch), "migrations.jsonl")
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
	})
}

// TestUnsavedDecision: nodes that have confirmed must not guess the outcome, however long it takes.
func TestUnsavedDecision(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		l.setFault(confirmPause, func(_ context.Context, handle func() error) error {
			synctest.Wait() // until the coordinator has confirmed too
			l.nodes[0].breakDisk()
			return handle()
		})
		l.fails(c.step(migrationplan.Switch), "migrations.jsonl")
		l.outlastPause()
		l.wantDeliveries(nowhere, nowhere, nowhere)
	})
}

func TestMissedCommit(t *testing.T) {
	inLab(t, func(l *lab) {
		l.setFault(placement.Done, refusal)
		l.migrate(migrationplan.Claim, migrationplan.Pause, migrationplan.Switch)
		l.wantDeliveries(newBackend, newBackend, nowhere)
		l.outlastPause()
		l.wantDeliveries(newBackend, newBackend, newBackend)
		l.wantSaved(newBackend, placement.Done)
	})
}

func TestMissedAbort(t *testing.T) {
	inLab(t, func(l *lab) {
		c := l.migrate(migrationplan.Claim, migrationplan.Pause)
		l.setFault(confirmPause, refusal)
		l.setFault(placement.Copying, refusal)
		l.fails(c.step(migrationplan.Switch), "no answer")
		l.wantDeliveries(oldBackend, oldBackend, nowhere)
		l.outlastPause()
		l.wantDeliveries(oldBackend, oldBackend, oldBackend)
	})
}

func TestMissedResumption(t *testing.T) {
	inLab(t, func(l *lab) {
		l.setFault(resumeUser, silence)
		l.migrate(migrationplan.Claim, migrationplan.Pause, migrationplan.Switch)
		l.wantDeliveries(newBackend, newBackend, nowhere)
		l.outlastPause()
		l.wantDeliveries(newBackend, newBackend, newBackend)
	})
}
