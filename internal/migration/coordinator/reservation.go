package coordinator

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// A migrationRun is the reservation of a user by one command. It is an ending.Session that always writes, so a
// drain of one of its servers waits for it.
type migrationRun struct {
	id, user string
	to       string // migrationplan.Request.To
	work     ending.Work
	stop     context.CancelCauseFunc

	mu             sync.Mutex // held during each step; guards the next fields
	source, target *proxy.Storage
	servers        []*proxy.Storage // on which the command works; each is released at the end
	names          []string         // see placement.Record.Names
	sourceNames    []string         // names, without that of the account at the target
	record         placement.Record // the user's, after the last step
	movedTo        string           // the backend of the user's move, at the beginning
	open           bool             // steps are allowed
	refused        bool             // only the step Refuse is allowed
	paused         bool             // some node may have paused the user
}

func (run *migrationRun) Work() *ending.Work { return &run.work }
func (run *migrationRun) User() string       { return run.user }

func (run *migrationRun) Leave(ending.Reason) {
	run.stop(errors.New("the user has had to leave the server of the pool"))
}

func (run *migrationRun) Close() error {
	run.Leave(ending.Moved)
	return nil
}

// use keeps the user on the server of a storage until the end of the run. run.mu is held.
func (run *migrationRun) use(s *proxy.Storage) {
	run.servers = append(run.servers, s)
	s.Use(run)
}

// checkInterval is the time after which a command learns that it must not go on copying.
const checkInterval = 100 * time.Millisecond

// Begin implements migrationplan.Coordinator.
func (c *Coordinator) Begin(ctx context.Context, r migrationplan.Request, report func(migrationplan.Plan)) error {
	user, err := c.ownerOf(ctx, r.User)
	if err != nil {
		return err
	}
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	run := &migrationRun{id: rand.Text(), user: user, to: r.To, stop: stop}
	run.work.Set(ending.Running | ending.Writing)
	if err := c.reserve(run); err != nil {
		return err
	}
	defer c.end(context.WithoutCancel(ctx), run)
	p, err := c.plan(ctx, run, r)
	if err != nil {
		return err
	}
	report(p)
	for range pause.Ticks(running, checkInterval) {
		if !run.mu.TryLock() { // each step checks for itself
			continue
		}
		err = c.check(run)
		run.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(running)
}

// check returns the reason why a command must not go on, or nil. run.mu is held.
func (c *Coordinator) check(run *migrationRun) error {
	for _, s := range run.servers {
		if err := c.o.Proxy.CheckServer(s); err != nil {
			return err
		}
	}
	if !run.open {
		return nil
	}
	hasOtherRecord := !c.o.Director.PlacementOf(run.user).At.Equal(run.record.At)
	hasOtherBackend := c.o.Director.MovedTo(run.user) != run.movedTo && c.upstreamOf(run.user) != run.source.Upstream
	if hasOtherRecord || hasOtherBackend {
		return errors.New("an administrator has moved the user in the meantime")
	}
	return nil
}

// errReserved tells others of the command. Its kind sets it apart from the error of a node that does not answer.
func (run *migrationRun) errReserved() error {
	text := fmt.Sprintf(`another command is migrating this user: "imapd migrate %s --to %s"`, run.user, run.to)
	return &mailbox.Error{Kind: mailbox.InUse, Op: "reserve the user", Text: text}
}

func (c *Coordinator) reserve(run *migrationRun) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.runs[run.user]; other != nil {
		return other.errReserved()
	}
	c.runs[run.user] = run
	return nil
}

func (c *Coordinator) runOf(user string) *migrationRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.runs[user]
}

// end waits for a step in progress, resumes the user, and ends the reservation.
func (c *Coordinator) end(ctx context.Context, run *migrationRun) {
	run.mu.Lock()
	defer run.mu.Unlock()
	c.resume(ctx, run)
	run.work.End()
	for _, s := range run.servers {
		s.Release()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.runs, func(_ string, other *migrationRun) bool { return other == run })
}

// findCommand asks all members for a command that migrates a user. It returns the description of one, or "".
// allAnswered is false if a silent member may have one.
func (c *Coordinator) findCommand(ctx context.Context, user string) (command string, allAnswered bool) {
	ctx, cancel := context.WithTimeout(ctx, nodeWait)
	defer cancel()
	allAnswered = true
	for _, err := range c.askMembers(ctx, migrationRequest{Action: checkUser, User: user}) {
		refusal, refused := errors.AsType[*mailbox.Error](err)
		if refused && refusal.Kind == mailbox.InUse {
			return refusal.Text, true
		}
		allAnswered = allAnswered && err == nil
	}
	return "", allAnswered
}
