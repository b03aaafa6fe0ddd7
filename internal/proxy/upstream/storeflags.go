package upstream

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const storeOp = "change flags"

// UpdateFlags implements mailstore.Messages. Many UIDs need several commands. If one command fails
// and another succeeds, the error has the kind Unknown.
func (s *Store) UpdateFlags(ctx context.Context, id mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	result := s.storeAll(ctx, id, []mailstore.StoreRequest{{UIDs: uids, Update: u}})[0]
	return result.Value, result.Err
}

// StoreAll implements mailstore.Batcher.
func (r remote) StoreAll(ctx context.Context, id mailbox.ID, requests []mailstore.StoreRequest) []mailstore.Result[mailstore.Flagged] {
	return r.store.storeAll(r.context(ctx), id, requests)
}

func (s *Store) storeAll(ctx context.Context, id mailbox.ID, requests []mailstore.StoreRequest) []mailstore.Result[mailstore.Flagged] {
	b, err := s.box(ctx, id, storeOp)
	if err != nil {
		return mailstore.Failure[mailstore.Flagged](err)
	}
	batch := &flagBatch{box: b}
	for _, request := range requests {
		if !batch.add(request) {
			break
		}
	}
	switch {
	case len(batch.writers) == 0:
		const text = "the server has no mod-sequences for this mailbox"
		return mailstore.Failure[mailstore.Flagged](&mailbox.Error{Kind: mailbox.Cannot, Op: storeOp, Text: text})
	case len(batch.uids) == 0:
		return make([]mailstore.Result[mailstore.Flagged], len(batch.writers))
	}
	err = s.change(ctx, b, storeOp, batch.upTo(), func(c *imapclient.Conn) error {
		batch.send(ctx, c)
		s.publishEffects(batch) // before the watcher gets the connection, and takes them for changes of others
		return nil
	})
	if err != nil {
		return mailstore.Failure[mailstore.Flagged](err)
	}
	s.findOtherEffects(ctx, batch)

	results := make([]mailstore.Result[mailstore.Flagged], len(batch.writers))
	for i, w := range batch.writers {
		results[i].Value = mailstore.Flagged{Modified: w.modified, Change: w.change}
		results[i].Err = partlyDone(storeOp, w.done, w.err)
	}
	return results
}

// A flagBatch changes the flags of different messages in one round trip. One goroutine takes it through
// four steps: add collects the requests, send runs them, Store.publishEffects publishes the changes
// that the responses prove, and Store.findOtherEffects leaves the rest to a resync.
type flagBatch struct {
	box *box
	// writers has the requests that add has accepted, in the client's order.
	writers []*flagWriter
	// uids has the UIDs of all writers, unsorted. With several writers, their length is within maxSets.
	uids imap.UIDSet

	// send sets the following fields before the first command.

	// highLatency is true if a round trip to the server takes longer than near. Where possible,
	// the client then does not wait for a resync.
	highLatency bool
	// backlog collects the connection's responses for the mailbox's watcher. It is nil if the watcher
	// does not get them.
	backlog *backlog
	// stateBefore is the last state of the mailbox that this node knows; the server may be ahead.
	// It is zero for a mirrored mailbox.
	stateBefore nativeState

	// The following fields describe the responses.

	// modSeqAfter is imapclient.Conn.ModSeq after the last command.
	modSeqAfter mailbox.ModSeq
	// rows collects the FETCH responses of all commands, because Dovecot does not keep them apart.
	// divideRows assigns them to the writers.
	rows []imapclient.Row
	// rowsIncomplete becomes true if rows may show only a part of a change: the connection was ahead
	// of this node or has failed, responses were truncated or miss an item, or two writers share a
	// mod-sequence. It stays true, and no effect is derived from the rows.
	rowsIncomplete bool
	// renumbered becomes true if a command reports an expunge, or if the number of messages differs
	// from that before the commands. Some mod-sequences may then belong to no row.
	renumbered bool
}

// A flagWriter is one request to change flags. divideRows also creates one, without an update, for each
// change of another client that the responses show.
type flagWriter struct {
	update mailstore.FlagUpdate
	uids   imap.UIDSet

	// done becomes true when one of the request's commands succeeds. If err is set too, the request
	// was carried out in part.
	done bool
	// err is the last failure of a command. An error with an unknown outcome is never replaced.
	err error
	// modified collects the messages that the server has skipped because of UNCHANGEDSINCE.
	modified imap.UIDSet

	// native is true if the mod-sequences are the server's, and false for a mirror. It never changes.
	native bool
	// stateBefore is the batch's state, advanced by the effects that were published before this one.
	stateBefore nativeState
	// rows is this request's share of the batch's rows, set by divideRows.
	rows []imapclient.Row
	// rowsIncomplete is the batch's value, and is also true if the request has failed.
	rowsIncomplete bool

	// isPublished is set by publishEffects if the session knows the effect, or if there is none.
	// findOtherEffects skips such writers.
	isPublished bool
	// change is the result for the caller: the published effect, the result of a resync, or progress.
	// It may be nil.
	change *mailbox.Change
}

// add reports whether a request can be sent with the earlier ones.
func (f *flagBatch) add(r mailstore.StoreRequest) bool {
	native := f.box.serverNumbersChanges()
	all := append(f.uids, r.UIDs...)
	if r.Update.UnchangedSince != nil && !native || len(f.writers) > 0 && !fitsCommand(all, maxSets) {
		return false
	}
	f.uids = all
	f.writers = append(f.writers, &flagWriter{update: r.Update, uids: r.UIDs, native: native})
	return true
}

// upTo returns the argument of Store.change.
func (f *flagBatch) upTo() (highest imap.UID) {
	if slices.ContainsFunc(f.writers, func(w *flagWriter) bool { return w.update.UnchangedSince != nil }) {
		return 0 // the server compares current mod-sequences
	}
	for _, r := range f.uids {
		highest = max(highest, r.Stop)
	}
	return highest
}

// A flagCommand is the STORE for some messages of a writer.
type flagCommand struct {
	imapclient.Store
	writer *flagWriter
}

// commands returns the commands that store flags on these messages.
func (w *flagWriter) commands(uids imap.UIDSet, flags mailbox.Flags) (list []*flagCommand) {
	for set := range imapclient.Pieces(uids, maxSet) {
		store := imapclient.Store{UIDs: set, Op: w.update.Op, Flags: flags.List(), UnchangedSince: w.update.UnchangedSince}
		list = append(list, &flagCommand{Store: store, writer: w})
	}
	return list
}

// send runs the commands of all writers.
func (f *flagBatch) send(ctx context.Context, c *imapclient.Conn) {
	f.highLatency = c.RoundTrip() > near
	f.backlog = f.box.backlogOn(c)
	f.box.mirrorBacklog(c).expect(uidset.Count(f.uids))
	if n, native := f.box.source.(*nativeSource); native {
		f.stateBefore = n.at()
		// The next mod-sequence may be another client's, and STORE would show only a part of
		// that change.
		f.rowsIncomplete = c.LatestModSeq() > f.stateBefore.modseq
	}
	var commands []*flagCommand
	for _, w := range f.writers {
		commands = append(commands, w.commands(w.uids, w.update.Flags)...)
	}
	together := len(commands)
	if len(f.writers) == 1 { // its set may have any length
		together = maxSets / maxSet
	}
	for some := range slices.Chunk(commands, together) {
		f.run(ctx, c, some)
		if f.writers[0].err != nil {
			break
		}
	}
	f.modSeqAfter = c.ModSeq()
	f.rowsIncomplete = f.rowsIncomplete || c.Err() != nil
	f.renumbered = f.renumbered || c.Exists() != f.stateBefore.messages
}

// run sends commands in one write, and repeats them without their keywords if the server refuses these.
func (f *flagBatch) run(ctx context.Context, c *imapclient.Conn, list []*flagCommand) {
	commands := make([]imapclient.Command, len(list))
	for i, st := range list {
		commands[i] = &st.Store
	}
	_ = c.Do(ctx, commands...) // each has its own result

	var again []*flagCommand
	for _, st := range list {
		w := st.writer
		f.rows = append(f.rows, st.Rows...)
		f.rowsIncomplete = f.rowsIncomplete || st.Truncated
		f.renumbered = f.renumbered || len(st.Gone.Gone) > 0
		err := st.Err
		if len(st.Modified) > 0 {
			w.modified.AddSet(st.Modified)
			// NO [MODIFIED] does not concern the other messages (RFC 7162 §3.1.3).
			err = imapclient.IgnoreRefusal(err)
		}
		systemFlags := mailbox.Flags{System: w.update.Flags.System}
		switch {
		case err == nil:
			w.done = true
		case refusesKeywords(err, mailbox.NewFlags(st.Flags...)) && systemFlags.System != 0:
			again = append(again, w.commands(st.UIDs, systemFlags)...)
		case !outcomeUnknown(w.err):
			w.err = Fault(storeOp, err, true)
		}
	}
	if len(again) > 0 {
		f.run(ctx, c, again)
	}
}

// refusesKeywords reports whether the keywords among flags may be the reason for err. A server
// should ignore keywords that it cannot store (RFC 9051 §6.4.6, PERMANENTFLAGS), but Courier
// refuses the command.
func refusesKeywords(err error, flags mailbox.Flags) bool {
	return flags.Keywords != "" && unexplained(err)
}
