package sharded

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

const opMove = "move account"

const (
	// rounds limits how often an account in use is copied. Each round after the first copies only
	// the changes since the previous round.
	rounds = 10
	// fewMessages is how many changed messages may be left to copy while writers wait.
	fewMessages = 200
	// moveAttempts is how often MoveAccount tries to move an account.
	moveAttempts = 3
)

// ShardOf implements mailstore.Operation.
func (s *Store) ShardOf(ctx context.Context, account mailbox.AccountID) (string, error) {
	sh, err := s.locate(ctx, "find shard", account)
	if err != nil {
		return "", err
	}
	return sh.Name, nil
}

// MoveAccount implements mailstore.Operation. Writers wait for at most MovePause.
//
// The point of no return is the commit by which the account leaves its old database. The new
// database then has all data, but hides it. Before this commit the account is on the old shard for
// all nodes, and after it on the new one. Any process that finds an unfinished move past this point
// completes it: the process reveals the account and updates the directory.
//
// A move that was interrupted at any step continues from there when it is started again.
func (s *Store) MoveAccount(
	ctx context.Context, account mailbox.AccountID, to string, report func(mailstore.MoveReport),
) (err error) {
	if _, err := s.named(opMove, to); err != nil {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: opMove, Text: "this node's configuration has no shard " + to}
	}
	for range moveAttempts {
		var paused time.Duration
		paused, err = s.move(ctx, account, to, report)
		if err == nil {
			report(mailstore.MoveReport{Done: true, Paused: paused})
			return nil
		}
		if !worthRetrying(err) || ctx.Err() != nil {
			return err
		}
		s.o.Log.Warn().Err(err).Stringer("account", account).Str("shard", to).
			Msg("cannot move the account yet; trying again")
	}
	return err
}

// worthRetrying reports whether another attempt to move an account may succeed after err.
func worthRetrying(err error) bool {
	switch mailbox.KindOf(err) {
	case mailbox.Unavailable, // a database is busy, or another process was faster
		mailbox.Expunged,      // a message was expunged during the copy
		mailbox.AlreadyExists, // the user was renamed during the copy, and the old name has a new owner
		mailbox.Corrupt:       // a mailbox must be copied again
		return true
	}
	return false
}

// step marks a step of a move at which tests can interrupt it.
func (s *Store) step(name string) error {
	if s.interrupt == nil {
		return nil
	}
	return s.interrupt(name)
}

// A moveAttempt is an account that is being copied from its shard to another one.
type moveAttempt struct {
	account mailbox.AccountID
	token   postgres.MoveToken
	from    *postgres.Store
	arrival *postgres.Arrival
	report  func(mailstore.MoveReport)
}

// move makes one attempt of MoveAccount.
func (s *Store) move(
	ctx context.Context, account mailbox.AccountID, to string, report func(mailstore.MoveReport),
) (paused time.Duration, err error) {
	p, err := s.endMove(ctx, account, to)
	if err != nil || p.Shard == to {
		return 0, err
	}
	token := mailbox.NewID()
	from, err := s.openStore(opMove, p.Shard)
	if err != nil {
		return 0, err
	}
	dest, err := s.openStore(opMove, to)
	if err != nil {
		return 0, err
	}
	if err := s.directory().BeginMove(ctx, account, p.Shard, to); err != nil {
		return 0, err
	}
	p.Moving = to
	if err := s.step("begun"); err != nil {
		return 0, err
	}
	gone, err := from.BeginDeparture(ctx, account, to, token)
	if err != nil {
		return 0, err
	}
	if gone {
		return 0, refuse(mailbox.Unavailable, opMove, "another process has just moved the account")
	}
	a, err := dest.BeginArrival(ctx, account, p.Shard, token)
	if err != nil {
		return 0, err
	}
	defer func() { // also after a failure: the next attempt does not copy these messages again
		for _, line := range a.Damaged() {
			report(mailstore.MoveReport{Damaged: line})
		}
	}()
	m := &moveAttempt{account: account, token: token, from: from, arrival: a, report: report}
	if err := s.copyOver(ctx, m); err != nil {
		return 0, err
	}
	if err := s.step("copied"); err != nil {
		return 0, err
	}
	paused, err = s.switchOver(ctx, m)
	if err != nil {
		return 0, err
	}
	if err := s.step("gone"); err != nil {
		return paused, err
	}
	return paused, s.completeMove(ctx, p)
}

// endMove ends an earlier, unfinished move to another shard: it completes a move past its point of
// no return, and cancels any other. It returns the place of the account afterwards. If to is empty,
// no move remains.
func (s *Store) endMove(ctx context.Context, account mailbox.AccountID, to string) (postgres.Place, error) {
	for {
		p, err := s.directory().Find(ctx, account)
		if err != nil || p.Moving == "" {
			return p, err
		}
		movedTo, err := s.departed(ctx, p)
		switch {
		case err != nil:
			return p, err
		case movedTo != "":
			p.Moving = movedTo
			if err := s.completeMove(ctx, p); err != nil {
				return p, err
			}
		case p.Moving == to:
			return p, nil
		default:
			if err := s.giveUp(ctx, p); err != nil {
				return p, err
			}
		}
	}
}

// giveUp cancels a move before its point of no return. The process that runs the move fails at its
// next step.
func (s *Store) giveUp(ctx context.Context, p postgres.Place) error {
	from, err := s.openStore(opMove, p.Shard)
	if err != nil {
		return err
	}
	dest, err := s.openStore(opMove, p.Moving)
	if err != nil {
		return err
	}
	theirs, err := dest.ArrivalToken(ctx, p.Account)
	if err != nil {
		return err
	}
	// The account can only leave by the move whose token the old shard has recorded. This call
	// replaces the token, so the move that is cancelled here can no longer make the account leave.
	// If a new move begins after this call, the copy gets the new move's token, and DropArrival
	// does not remove it.
	ours := mailbox.NewID()
	if gone, err := from.BeginDeparture(ctx, p.Account, p.Moving, ours); err != nil || gone {
		return err
	}
	if err := s.step("giving up"); err != nil {
		return err
	}
	if err := dest.DropArrival(ctx, p.Account, theirs); err != nil {
		return err
	}
	if err := s.directory().CancelMove(ctx, p); err != nil {
		return err
	}
	return from.CancelDeparture(ctx, p.Account, ours)
}

// openStore returns the store of the shard with this name, if it is open.
func (s *Store) openStore(op, name string) (*postgres.Store, error) {
	sh, err := s.named(op, name)
	if err != nil {
		return nil, err
	}
	return sh.get(op)
}

// copyOver copies an account while it is in use. The first round copies everything and verifies it.
// Each later round copies the changes made since the previous round, until there are few.
func (s *Store) copyOver(ctx context.Context, m *moveAttempt) error {
	for round := range rounds {
		first := round == 0
		changed := 0
		err := m.from.Survey(ctx, m.account, func(l *postgres.Leaving) (err error) {
			if first {
				m.report(mailstore.MoveReport{Total: l.Total()})
			}
			changed, err = s.copyChanges(ctx, m, l)
			if err != nil || !first {
				return err
			}
			return m.sealAndVerify(ctx, l)
		})
		if err != nil {
			return err
		}
		if err := s.step("round"); err != nil {
			return err
		}
		if !first && changed <= fewMessages {
			return nil
		}
	}
	return nil
}

// copyChanges is one round of copyOver. It returns the number of new and changed messages.
func (s *Store) copyChanges(ctx context.Context, m *moveAttempt, l *postgres.Leaving) (messages int, err error) {
	var interrupted error
	err = m.arrival.Copy(ctx, l, func(c postgres.Copied) {
		messages += c.Messages
		m.report(mailstore.MoveReport{Mailbox: c.Box, Bytes: c.Bytes})
		interrupted = errors.Join(interrupted, s.step("copying"))
	})
	return messages, errors.Join(err, interrupted)
}

// sealAndVerify completes the copy, and compares it with the original.
func (m *moveAttempt) sealAndVerify(ctx context.Context, l *postgres.Leaving) error {
	if err := m.arrival.Seal(ctx, l); err != nil {
		return err
	}
	return m.arrival.Verify(ctx, l)
}

// switchOver makes writers wait, copies and verifies the remaining changes, and makes the account
// leave the old shard.
func (s *Store) switchOver(ctx context.Context, m *moveAttempt) (paused time.Duration, err error) {
	began := time.Now()
	err = m.from.Depart(ctx, m.account, m.token, s.o.MovePause, func(l *postgres.Leaving) error {
		ctx, cancel := context.WithDeadline(ctx, began.Add(s.o.MovePause))
		defer cancel()
		if err := m.arrival.Copy(ctx, l, func(postgres.Copied) {}); err != nil {
			return err
		}
		if err := m.sealAndVerify(ctx, l); err != nil {
			return err
		}
		return s.step("sealed")
	})
	return time.Since(began), err
}

// departed asks the shard p.Shard whether the account has moved away. It returns the name of the
// new shard, or "" if the account is still on p.Shard.
func (s *Store) departed(ctx context.Context, p postgres.Place) (string, error) {
	from, err := s.openStore(opMove, p.Shard)
	if err != nil {
		return "", err
	}
	return from.Departed(ctx, p.Account)
}

// completeMove completes a move past its point of no return: the shard p.Shard has recorded that
// the account has moved to p.Moving.
func (s *Store) completeMove(ctx context.Context, p postgres.Place) error {
	dest, err := s.openStore(opMove, p.Moving)
	if err != nil {
		return err
	}
	if err := dest.Activate(ctx, p.Account); err != nil {
		return err
	}
	if err := s.step("active"); err != nil {
		return err
	}
	if err := s.directory().EndMove(ctx, p); err != nil {
		return err
	}
	return s.step("switched")
}

// finishMoves completes all interrupted moves that have passed their point of no return.
func (s *Store) finishMoves(ctx context.Context) error {
	moves, err := s.directory().Moves(ctx)
	for _, p := range moves {
		// shardAt completes the move. NonExistent means that the account is being removed.
		if _, e := s.shardAt(ctx, opMove, p); e != nil && mailbox.KindOf(e) != mailbox.NonExistent {
			err = errors.Join(err, e)
		}
	}
	return err
}
