package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/migration/identity"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// importIdentity is the state of importRun.checkIdentity.
type importIdentity struct {
	identity.Checker
	folder   string       // for the proofs
	unproven atomic.Int32 // checks without a result
	wrong    atomic.Bool  // a login has opened the master user's own account
}

// maxUnproven is the number of checks without a result after which an import makes no further ones. Each
// may cause a failed login.
const maxUnproven = 3

// checkIdentity returns an error if the master login for a user fails, or opens the master user's own
// account. If it cannot tell, it only warns.
func (r *importRun) checkIdentity(ctx context.Context, u imapimport.User) error {
	state := &r.identity
	login := identity.Login{Server: r.server, Master: r.master, User: u.There}
	if r.master.User == "" || state.Proved(state.folder, login) {
		return nil
	}
	const warning = "cannot prove that the master login opens the user's own account, so check the imported mail"
	if state.unproven.Load() >= maxUnproven && !state.wrong.Load() {
		r.show.warnOnce(u.Here, warning)
		return nil
	}
	there := r.account(u)
	if err := there.CheckLogin(ctx); err != nil { // it waits for a busy server
		return err
	}
	err := state.Check(ctx, state.folder, login)
	_, isWrong := errors.AsType[*identity.WrongAccountError](err)
	switch {
	case err == nil || ctx.Err() != nil:
		return err
	case isWrong:
		state.wrong.Store(true)
		return fmt.Errorf("%w, so give the users' own passwords in place of --master-user", err)
	case state.wrong.Load():
		return fmt.Errorf("the master login has opened the wrong account for another user, and cannot be checked for this one: %w", err)
	}
	if state.unproven.Add(1) == 1 {
		r.show.warn(u.Here, "the check of the master login has no result: "+err.Error())
	}
	r.show.warnOnce(u.Here, warning)
	return nil
}
