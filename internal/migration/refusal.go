package migration

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// maxRefusedLogins is the number of users whose logins are tried while none has worked.
const maxRefusedLogins = 3

// A loginGuard keeps a wrong master password from being tried for each user of a long list: servers ban
// such clients.
type loginGuard struct {
	worked  atomic.Bool
	refused atomic.Int32
}

func (g *loginGuard) exhausted() bool {
	return !g.worked.Load() && g.refused.Load() >= maxRefusedLogins
}

// count takes the results of the logins for one user.
func (g *loginGuard) count(errs ...error) {
	if slices.ContainsFunc(errs, imapclient.LoginRefused) {
		g.refused.Add(1)
	}
	if errors.Join(errs...) == nil {
		g.worked.Store(true)
	}
}

// noteSourceLogin takes the result of a request for the account at the source.
func (r *run) noteSourceLogin(err error) {
	r.sourceLogins.count(err)
	r.sourceAsked = true
	r.sourceRefused = imapclient.LoginRefused(err)
}

// recordRefusal keeps a user who was refused before the copy at the source. Otherwise a new route for the
// user's domain would hide the mail, and the next run would find the user at the target.
func (r *run) recordRefusal(ctx context.Context) {
	if r.DryRun || r.plan.HasRecord || ctx.Err() != nil || !r.mayExistAtSource(ctx) {
		return
	}
	if err := r.step(ctx, migrationplan.Step{Action: migrationplan.Refuse}); err != nil {
		r.warn("the refusal cannot be recorded, so do not change the route of this user: %v", err)
	}
}

// mayExistAtSource reports whether the source could be asked for the account, and has not denied it. A source
// that is down may well have the user's mail.
func (r *run) mayExistAtSource(ctx context.Context) bool {
	if r.plan.Source.IsLocal() {
		_, err := r.Server.Mail(ctx, r.plan.User)
		return err == nil || mailbox.KindOf(err) == mailbox.Unavailable
	}
	if !r.sourceAsked {
		source, err := r.open(ctx, r.plan.Source)
		if err != nil || r.sourceLogins.exhausted() {
			return false
		}
		c, err := source.remote.Connect(ctx)
		if err == nil {
			c.Close()
		}
		r.noteSourceLogin(err)
	}
	return !r.sourceRefused
}
