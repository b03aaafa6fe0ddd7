package imapimport

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/mailbox"
)

// maxParts is the number of writes to the store after which a run replaces them by one.
const maxParts = 32

// attach makes the store the place of the State, if it can keep one. The records of the file count
// only while the store has none, and the file does not change any more. attach writes nothing.
func (s *State) attach(ctx context.Context, store Store) error {
	if s.log != nil {
		return nil
	}
	log, err := importlog.Open(ctx, store, importlog.Name("imap", s.head.User))
	if log == nil {
		return err
	}
	switch {
	case s.again:
		s.replace = true
	case log.Exists():
		s.records = nil
		err = importlog.Replay(log, s.replay)
	case len(s.records) > 0:
		s.replace = true
		err = s.forgetLost(ctx, store)
	}
	if err != nil {
		return err
	}
	s.log = log
	s.out = log
	return nil
}

// save passes all changes to the store.
func (s *State) save(ctx context.Context) error {
	if s.log == nil {
		return nil
	}
	if !s.replace {
		return s.log.Save(ctx)
	}
	var lines bytes.Buffer
	if err := s.writeRecords(&lines); err != nil {
		return err
	}
	if err := s.log.Replace(ctx, lines.Bytes()); err != nil {
		return err
	}
	s.replace = false
	return nil
}

// saveLast is save at the end of a run, which may have been interrupted.
func (s *State) saveLast(ctx context.Context) error {
	if s.log != nil && s.log.Parts() > maxParts && ctx.Err() == nil {
		s.replace = true
	}
	ctx, cancel := importlog.Finishing(ctx)
	defer cancel()
	return s.save(ctx)
}

// forgetLost corrects the records of a file, if the store may have been restored since they were
// written. A restore loses the mailboxes and messages that were imported last. These cannot be told
// from deleted ones, so they are all imported again.
func (s *State) forgetLost(ctx context.Context, store Store) error {
	list, err := store.List(ctx)
	if err != nil {
		return err
	}
	boxes := make(map[mailbox.ID]mailstore.Info, len(list))
	for _, info := range list {
		boxes[info.ID] = info
	}
	restored := slices.ContainsFunc(s.records, func(r *record) bool {
		info, found := boxes[r.box]
		return found && importlog.MayBeRestored(r.next, info.Counts.UIDNext)
	})
	if !restored {
		return nil
	}
	for _, r := range s.records {
		last := imap.UID(0)
		if _, found := boxes[r.box]; found {
			last, err = lastPresent(ctx, store, r)
			if err != nil {
				return err
			}
		}
		r.messages = slices.DeleteFunc(r.messages, func(p pair) bool { return p.here > last })
		r.next = last + 1
		r.mark = nil
	}
	s.records = slices.DeleteFunc(s.records, func(r *record) bool { return len(r.messages) == 0 })
	return nil
}

// lastPresent returns the highest local UID of a record that the mailbox still has, or 0.
func lastPresent(ctx context.Context, store Store, r *record) (last imap.UID, err error) {
	recorded := r.here(everything)
	for row, err := range store.Rows(ctx, r.box, 1) {
		if err != nil {
			return 0, err
		}
		if recorded.Contains(row.UID) {
			last = row.UID
		}
	}
	return last, nil
}

// withState calls f with the State that the store has, and saves its changes even if f fails.
func (a *Account) withState(ctx context.Context, f func() error) error {
	if err := a.State.attach(ctx, a.Store); err != nil {
		return err
	}
	if a.Options.DryRun {
		return f()
	}
	if err := a.State.save(ctx); err != nil {
		return err
	}
	err := f()
	if saveErr := a.State.saveLast(ctx); saveErr != nil {
		return errors.Join(err, saveErr)
	}
	return err
}
