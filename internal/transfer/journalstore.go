package transfer

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/base/jsonlog"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/mailbox"
)

// attach makes the store the place of the journal, if it can keep one. The entries of the file count
// only while the store has none, and the file does not change any more.
func (j *Journal) attach(ctx context.Context, store Store, boxes []mailstore.Info) error {
	if j.log != nil {
		return nil
	}
	log, err := importlog.Open(ctx, store, importlog.Name("files", j.source))
	if log == nil {
		return err
	}
	if log.Exists() && !j.again {
		j.reset()
		err = importlog.Replay(log, j.replayer())
	} else {
		err = j.handOver(ctx, store, boxes, log)
	}
	if err != nil {
		return err
	}
	j.log = log
	j.out = log
	return nil
}

// handOver replaces the lines of a log by the entries of the journal.
func (j *Journal) handOver(ctx context.Context, store Store, boxes []mailstore.Info, log *importlog.Log) error {
	var lines []journalLine
	appended := true
	for _, info := range boxes {
		if j.knows(info.ID) && importlog.MayBeRestored(j.next[info.ID], info.Counts.UIDNext) {
			if err := j.forgetLost(ctx, store, info.ID); err != nil {
				return err
			}
		}
		if j.knows(info.ID) {
			done := intent{Box: info.ID.String(), Items: slices.Collect(maps.Values(j.done[info.ID]))}
			lines = append(lines, journalLine{Intent: &done}, journalLine{OK: &appended})
		}
		if pending, found := j.open[info.ID]; found {
			lines = append(lines, journalLine{Intent: &pending})
		}
	}
	var text bytes.Buffer
	for _, line := range lines {
		if err := jsonlog.Append(&text, line); err != nil {
			return err
		}
	}
	return log.Replace(ctx, text.Bytes())
}

// forgetLost removes the entries after the last one whose message the mailbox has. A restore loses
// the messages that were imported last, and these cannot be told from deleted ones.
func (j *Journal) forgetLost(ctx context.Context, store Store, box mailbox.ID) error {
	type sizeAndDate struct{ size, received int64 }
	present := make(map[sizeAndDate]int)
	for row, err := range store.Rows(ctx, box, 1) {
		if err != nil {
			return err
		}
		present[sizeAndDate{row.Size, row.Received.Unix()}]++
	}
	byPosition := func(a, b intentEntry) int { return a.position - b.position }
	last := 0
	for _, e := range slices.SortedFunc(maps.Values(j.done[box]), byPosition) {
		key := sizeAndDate{e.Size, e.Received}
		if present[key] > 0 {
			present[key]--
			last = e.position
		}
	}
	maps.DeleteFunc(j.done[box], func(_ string, e intentEntry) bool { return e.position > last })
	return nil
}

// sync makes the written lines durable.
func (j *Journal) sync(ctx context.Context) error {
	if j.log == nil {
		return j.file.Sync()
	}
	return j.log.Save(ctx)
}

// syncLast is sync at the end of an import, which may have been interrupted.
func (j *Journal) syncLast(ctx context.Context) error {
	ctx, cancel := importlog.Finishing(ctx)
	defer cancel()
	return j.sync(ctx)
}
