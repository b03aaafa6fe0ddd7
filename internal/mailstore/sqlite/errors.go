package sqlite

import (
	"context"
	"errors"
	"syscall"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// failure converts err into a *mailbox.Error with the matching Kind.
func failure(op string, err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*mailbox.Error](err); ok {
		return err
	}
	e := &mailbox.Error{Kind: mailbox.Other, Op: op, Err: err}
	if db, ok := errors.AsType[*sqlite3.Error](err); ok {
		switch {
		case db.NoSpace():
			return mailbox.NoSpace(op, err)
		case db.Corrupt():
			e.Kind = mailbox.Corrupt
		case db.Temporary():
			e.Kind = mailbox.Unavailable
		}
	} else if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		e.Kind = mailbox.Unavailable
	}
	return e
}

// noSpace reports whether a request failed because the disk is full.
func noSpace(err error) bool {
	db, ok := errors.AsType[*sqlite3.Error](err)
	return ok && db.NoSpace()
}

// diskFull is like noSpace, also for other files than a database.
func diskFull(err error) bool {
	return noSpace(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

func unavailable(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: op, Err: err}
}

func unknown(op string, err error) error {
	return &mailbox.Error{Kind: mailbox.Unknown, Op: op, Err: err}
}

func refuse(kind mailbox.Kind, op, text string) error {
	return &mailbox.Error{Kind: kind, Op: op, Text: text}
}
