package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/base/jsonlog"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/mailbox"
)

// A Journal records which messages of a source were imported into which mailboxes of an account. An
// import may run again after an interruption, or because the source has new messages. Then it only
// imports the messages that the Journal does not have.
//
// A message is identified by the ID of the mailbox and its Key, which contains a hash of the
// message.
//
// Starling's stores keep the Journal themselves, so that their backups have it. For other stores it
// is a file.
//
// Before Import appends a batch, it writes the batch to the journal and syncs it. Afterwards
// it marks the batch as done. If this mark is missing, the next run does not know whether the batch
// was appended. It then searches the mailbox for messages with the same sizes and dates in the same
// order, beginning at the UIDNEXT that the journal recorded with the batch. This is sufficient,
// because a batch is appended as a whole or not at all.
type Journal struct {
	file   *filelock.File // also the lock
	log    *importlog.Log // nil: the journal is in the file
	out    io.Writer      // the file or the log
	source string
	// Done is the number of messages that the journal contained when it was opened. Those in the
	// store count from the beginning of Import.
	Done    int
	entries int                                   // number of entries that were added to done
	next    map[mailbox.ID]imap.UID               // UIDNEXT before the last batch
	done    map[mailbox.ID]map[string]intentEntry // by Key
	// again means that earlier imports are forgotten.
	again bool
	open  map[mailbox.ID]intent // pending batches: the journal does not tell whether they were appended
}

// ErrBusy means that another import of the same source into the same account is running.
var ErrBusy = errors.New("another import of this source is running")

// journalHead is the first line of a journal.
type journalHead struct {
	Version int    `json:"version"`
	Source  string `json:"source"`
	Account string `json:"account"`
}

const journalVersion = 1

// An intent is a batch that Import is about to append to a mailbox.
type intent struct {
	Box   string        `json:"box"`
	Next  imap.UID      `json:"next"` // UIDNEXT of the mailbox before the batch
	Items []intentEntry `json:"items"`
	// Stamps has new stamps of messages that were imported earlier, by Key.
	Stamps map[string]stamp `json:"stamps,omitempty"`
}

type intentEntry struct {
	Key      string `json:"k"`
	Size     int64  `json:"s"`
	Received int64  `json:"t"` // Unix time
	Stamp    stamp  `json:"f,omitzero"`

	position int // in the order of the imports, from 1
}

func entryOf(item Item) intentEntry {
	return intentEntry{Key: item.Key, Size: item.Size, Received: item.Received.Unix(), Stamp: item.stamp}
}

func (e intentEntry) is(r Row) bool {
	return e.Size == r.Size && time.Unix(e.Received, 0).Equal(r.Received.Truncate(time.Second))
}

// A journalLine is a further line of the journal: an intent, or the result of the previous intent.
type journalLine struct {
	Intent *intent `json:"in,omitempty"`
	OK     *bool   `json:"ok,omitempty"`
}

// OpenJournal opens the journal for a source and an account. It creates the directory and the journal
// if they do not exist. If again is true, it removes all entries, so that all messages that the
// mailboxes lack are imported again. The caller must close the journal.
func OpenJournal(folder string, account mailbox.AccountID, source string, again bool) (_ *Journal, err error) {
	sum := sha256.Sum256([]byte(account.String() + "\x00" + source))
	path := filepath.Join(folder, hex.EncodeToString(sum[:16])+".journal")
	head := journalHead{Version: journalVersion, Source: source, Account: account.String()}
	j := &Journal{source: source, again: again}
	j.reset()
	const remedy = "remove this file to import everything again"
	j.file, err = jsonlog.Open(path, head, again, ErrBusy, remedy, j.replayer())
	if err != nil {
		return nil, err
	}
	j.out = j.file
	return j, nil
}

// reset removes all entries from the memory.
func (j *Journal) reset() {
	j.Done = 0
	j.done = make(map[mailbox.ID]map[string]intentEntry)
	j.open = make(map[mailbox.ID]intent)
	j.next = make(map[mailbox.ID]imap.UID)
}

// replayer returns a function that applies one line after the other.
func (j *Journal) replayer() func(journalLine) error {
	var previous *intent
	return func(l journalLine) error {
		err := j.replay(l, previous)
		previous = l.Intent
		return err
	}
}

// Close closes the journal.
func (j *Journal) Close() error { return j.file.Close() }

// replay applies a line of the file. previous is the intent of the line before it, or nil.
func (j *Journal) replay(l journalLine, previous *intent) error {
	in := l.Intent
	if l.OK != nil {
		in = previous
	}
	if in == nil {
		return errors.New("a line is neither a batch nor the result of one")
	}
	box, err := mailbox.ParseID(in.Box)
	switch {
	case err != nil:
		return err
	case l.OK == nil:
		j.open[box] = *in
		return nil
	case *l.OK:
		j.Done += len(in.Items)
	}
	j.settle(box, *in, *l.OK)
	return nil
}

// has reports whether the message was imported into the mailbox. The user may have deleted it since
// then.
func (j *Journal) has(box mailbox.ID, key string) bool {
	_, ok := j.done[box][key]
	return ok
}

// hadFile reports whether an earlier release has imported the message from the file with the same
// name. The file may have another message now, which nearly always has another size or date.
func (j *Journal) hadFile(box mailbox.ID, item Item) bool {
	e, ok := j.done[box][item.File]
	return ok && item.File != "" && e.is(Row{Size: item.Size, Received: item.Received})
}

// knows reports whether any message of the source was imported into the mailbox.
func (j *Journal) knows(box mailbox.ID) bool { return len(j.done[box]) > 0 }

// intend writes a batch to the journal, and syncs it.
func (j *Journal) intend(ctx context.Context, in intent) error {
	if err := jsonlog.Append(j.out, journalLine{Intent: &in}); err != nil {
		return err
	}
	return j.sync(ctx)
}

// finish records whether a batch was appended. This is the batch that intend has written last, or
// one that was pending. The line need not be synced: if a crash loses it, the batch is
// pending again.
func (j *Journal) finish(box mailbox.ID, in intent, ok bool) error {
	if _, pending := j.open[box]; pending {
		// A result belongs to the intent in the line before it. Other intents may have followed the
		// pending one, so write the pending intent again first.
		if err := jsonlog.Append(j.out, journalLine{Intent: &in}); err != nil {
			return err
		}
	}
	j.settle(box, in, ok)
	return jsonlog.Append(j.out, journalLine{OK: &ok})
}

func (j *Journal) settle(box mailbox.ID, in intent, ok bool) {
	delete(j.open, box)
	if !ok {
		return
	}
	if j.done[box] == nil {
		j.done[box] = make(map[string]intentEntry)
	}
	for _, e := range in.Items {
		j.entries++
		e.position = j.entries
		j.done[box][e.Key] = e
	}
	j.renewStamps(box, in.Stamps)
	j.next[box] = in.Next
}
