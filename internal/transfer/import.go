package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/text/unicode/norm"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// The largest size of a batch. One transaction appends the whole batch.
const (
	batchMessages = 200
	batchBytes    = 16 << 20
)

// A Watcher receives the progress of a transfer. Its functions may be nil.
type Watcher struct {
	// Progress is called for each processed message. The weights of all messages in a folder add up
	// to Folder.Size.
	Progress func(folder string, weight int64)
	// Warn is called for data that could not be read or stored. The transfer continues.
	Warn func(text string)
	// Share gives somebody rights on a mailbox of the importing user. It is called at the first import
	// of a folder.
	Share func(mailbox string, g Grant) error
	// Counted is called at the end of each folder, even if the folder has failed.
	Counted func(c Count)
}

func (w Watcher) progress(folder string, weight int64) {
	if w.Progress != nil {
		w.Progress(folder, weight)
	}
}

func (w Watcher) warn(format string, args ...any) {
	if w.Warn != nil {
		w.Warn(fmt.Sprintf(format, args...))
	}
}

// A Result has the totals of a transfer.
type Result struct {
	Folders  int
	Messages int // transferred by this run
	Known    int // transferred by earlier runs
	Failed   int // not transferred although they should have been
}

// Import imports all mail of a source into a store. After an error, Import can be called again with
// the same journal. It then skips the messages that were already imported.
func Import(ctx context.Context, store Store, source *Source, j *Journal, w Watcher) (Result, error) {
	im := importer{store: store, source: source, journal: j, watch: w, renamed: map[string]string{}}
	boxes, err := store.List(ctx)
	if err != nil {
		return im.result, err
	}
	if err := j.attach(ctx, store, boxes); err != nil {
		return im.result, err
	}
	err = im.importAll(ctx, source, boxes)
	if syncErr := j.syncLast(ctx); syncErr != nil {
		err = errors.Join(err, syncErr)
	}
	return im.result, err
}

// importAll imports the folders and subscriptions of a source.
func (im *importer) importAll(ctx context.Context, source *Source, boxes []mailstore.Info) error {
	im.subscribe = source.Subscriptions == nil
	im.leftOut(source)
	for _, f := range source.Folders {
		im.count = Count{Folder: f.Name}
		err := im.folder(ctx, f, boxes)
		im.counted()
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		im.result.Folders++
	}
	for _, name := range source.Subscriptions {
		if err := im.store.Subscribe(ctx, cmp.Or(im.renamed[name], name)); err != nil {
			return fmt.Errorf("subscribe to %s: %w", name, err)
		}
	}
	return nil
}

// leftOut reports the files and directories that are not imported.
func (im *importer) leftOut(source *Source) {
	c := Count{Folder: source.Path}
	for _, l := range source.LeftOut {
		if l.Mail {
			c.Doubts++
			im.watch.warn("%s", l.warning(source.Path))
		} else {
			c.LeftOut = append(c.LeftOut, l)
		}
	}
	if len(source.LeftOut) > 0 && im.watch.Counted != nil {
		im.watch.Counted(c)
	}
}

type importer struct {
	store     Store
	source    *Source
	journal   *Journal
	watch     Watcher
	result    Result
	subscribe bool // subscribe to each folder at its first import
	// renamed has the mailboxes of the folders that go to a mailbox of another name.
	renamed map[string]string

	// The following fields belong to the current folder.
	count    Count
	name     string
	box      mailbox.ID
	keepUIDs bool
	next     imap.UID // the lowest possible UIDNEXT of the mailbox
	floor    imap.UID // if keepUIDs is true: the lowest UID for messages that have none in the source
	lostUIDs int
	here     map[string]int   // messages that the mailbox had before, by Sum, and that no Item has matched yet
	matched  []intentEntry    // messages in the mailbox that the journal does not have yet
	stamps   map[string]stamp // see intent.Stamps; not yet in the journal
	batch    []Item
	bytes    int64

	importedBefore bool // the journal had messages of the mailbox before this folder
}

// counted adds the Count of a folder to the result.
func (im *importer) counted() {
	_, missing := im.count.skipped()
	im.result.Messages += im.count.Imported
	im.result.Known += im.count.Known
	im.result.Failed += missing
	if im.watch.Counted != nil {
		im.watch.Counted(im.count)
	}
}

func (im *importer) folder(ctx context.Context, f Folder, boxes []mailstore.Info) error {
	im.name = f.Name
	im.floor = f.UIDNext
	im.lostUIDs = 0
	im.matched = nil
	im.stamps = make(map[string]stamp)
	if err := im.open(ctx, f, boxes); err != nil {
		return err
	}
	if f.imported != nil {
		im.journal.addFiles(f.imported, im.box)
		defer clear(f.imported)
	}
	for item, err := range f.Items {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			if im.count.failed(err) {
				im.watch.warn("%s: %v", f.Name, err)
			}
			im.watch.progress(f.Name, item.Weight)
			continue
		case im.known(item):
			im.skipKnown(item)
			if err := im.noteStamp(ctx, item); err != nil {
				return err
			}
			continue
		case im.claimPresent(item):
			im.skipKnown(item)
			im.matched = append(im.matched, entryOf(item))
			if len(im.matched) == batchMessages {
				if err := im.recordMatched(ctx); err != nil {
					return err
				}
			}
			continue
		case item.Size > MaxMessage:
			im.count.Found++
			im.count.Skip(fmt.Sprintf("larger than %d bytes", MaxMessage), false)
			im.watch.warn("%s: %s is larger than %d bytes", f.Name, item.Key, MaxMessage)
			im.watch.progress(f.Name, item.Weight)
			continue
		}
		full := len(im.batch) == batchMessages || im.bytes+item.Size > batchBytes
		if full && len(im.batch) > 0 {
			if err := im.flush(ctx); err != nil {
				return err
			}
		}
		im.batch = append(im.batch, item)
		im.bytes += item.Size
	}
	if err := im.recordMatched(ctx); err != nil {
		return err
	}
	if err := im.flush(ctx); err != nil {
		return err
	}
	if im.lostUIDs > 0 {
		im.watch.warn("%s: %d messages got new UIDs, because the mailbox has had newer messages", f.Name, im.lostUIDs)
	}
	if im.keepUIDs && f.UIDNext > im.next {
		return im.store.AdoptUIDs(ctx, im.box, f.UIDValidity, f.UIDNext)
	}
	return nil
}

// known reports whether an earlier run has already imported the message.
func (im *importer) known(item Item) bool {
	known := im.journal.has(im.box, item.Key) || im.journal.hadFile(im.box, item)
	if !known && item.Formerly != nil && im.importedBefore {
		key, err := item.Formerly()
		known = err == nil && im.journal.has(im.box, key) // Open returns the error again
	}
	if known && im.here[item.Sum] > 0 {
		im.here[item.Sum]-- // its copy in the mailbox must not match another item
	}
	return known
}

func (im *importer) skipKnown(item Item) {
	im.count.Found++
	im.count.Known++
	im.watch.progress(im.name, item.Weight)
}

// claimPresent reports whether the mailbox has a message that no earlier run has recorded, for
// example because the source is an export of this mailbox, or was imported from another directory.
// Each copy in the mailbox is claimed once, so further copies in the source are imported.
func (im *importer) claimPresent(item Item) bool {
	if im.here[item.Sum] == 0 {
		return false
	}
	im.here[item.Sum]--
	return true
}

// noteStamp saves later imports from reading the file of a known message again.
func (im *importer) noteStamp(ctx context.Context, item Item) error {
	if im.journal.lacksStamp(im.box, item) {
		im.stamps[item.Key] = item.stamp
	}
	if len(im.stamps) < batchMessages {
		return nil
	}
	return im.recordMatched(ctx)
}

// recordMatched adds the matched messages to the journal, so that they are not imported after the
// user has deleted them. It also adds the new stamps.
func (im *importer) recordMatched(ctx context.Context) error {
	if len(im.matched) == 0 && len(im.stamps) == 0 {
		return nil
	}
	in := intent{Box: im.box.String(), Next: im.next, Items: im.matched, Stamps: im.stamps}
	im.matched = nil
	im.stamps = make(map[string]stamp)
	return errors.Join(im.journal.intend(ctx, in), im.journal.finish(im.box, in, true))
}

// open prepares the import into the folder's mailbox. If an earlier import was interrupted, open
// also finds out whether its last batch was appended.
func (im *importer) open(ctx context.Context, f Folder, boxes []mailstore.Info) error {
	info, err := im.destination(ctx, f, boxes)
	if err != nil {
		return err
	}
	if info.Name != f.Name && norm.NFC.String(info.Name) != f.Name {
		im.watch.warn("%s is named %s here", f.Name, info.Name)
		f.Name = info.Name
		im.renamed[im.name] = info.Name
	}
	im.box = info.ID
	im.next = max(info.Counts.UIDNext, 1)
	firstImport := !im.journal.knows(im.box) // afterwards the user decides
	if firstImport && im.subscribe {
		if err := im.store.Subscribe(ctx, f.Name); err != nil {
			return fmt.Errorf("subscribe: %w", err)
		}
	}
	if firstImport {
		im.share(f)
	}
	if err := im.settlePending(ctx); err != nil {
		return err
	}
	im.importedBefore = im.journal.knows(im.box)
	im.here, err = im.countSums(ctx, info)
	if err != nil {
		return err
	}
	if err := im.adoptUIDs(ctx, f, info); err != nil || !im.keepUIDs {
		return err
	}
	err = RaiseModSeq(ctx, im.store, info, f.modSeq)
	if mailbox.KindOf(err) == mailbox.Cannot {
		im.watch.warn("%s: clients may miss changes until they download the mailbox again: %v", f.Name, err)
		return nil
	}
	return err
}

// settlePending records whether the last batch of an interrupted import was appended.
func (im *importer) settlePending(ctx context.Context) error {
	in, pending := im.journal.open[im.box]
	if !pending {
		return nil
	}
	found, err := im.find(ctx, in)
	if err != nil {
		return err
	}
	return im.journal.finish(im.box, in, found)
}

// countSums counts the messages of a mailbox by their Sum.
func (im *importer) countSums(ctx context.Context, info mailstore.Info) (map[string]int, error) {
	sums := make(map[string]int)
	if info.Counts.Messages == 0 {
		return sums, nil
	}
	for row, err := range im.store.Rows(ctx, info.ID, 1) {
		if err != nil {
			return nil, err
		}
		if row.Sum != "" {
			sums[row.Sum]++
		}
	}
	return sums, nil
}

// adoptUIDs gives the mailbox the folder's UIDVALIDITY if that is possible, and sets im.keepUIDs.
func (im *importer) adoptUIDs(ctx context.Context, f Folder, info mailstore.Info) error {
	im.keepUIDs = f.UIDValidity != 0 && f.UIDValidity == info.UIDValidity
	if f.UIDValidity == 0 || im.keepUIDs {
		return nil
	}
	why := "the mailbox has had messages before"
	if im.next == 1 { // the mailbox never had a message
		err := im.store.AdoptUIDs(ctx, im.box, f.UIDValidity, 1)
		if err == nil {
			im.keepUIDs = true
			return nil
		}
		if mailbox.KindOf(err) != mailbox.Cannot {
			return err
		}
		why = err.Error()
	}
	im.watch.warn("%s: UIDs are not kept, because %s; clients will download all mail in this mailbox again", f.Name, why)
	return nil
}

// find reports whether the mailbox contains all messages of a batch, with no other messages between
// them.
func (im *importer) find(ctx context.Context, in intent) (bool, error) {
	var rows []Row // the latest rows, at most as many as the batch has messages
	for row, err := range im.store.Rows(ctx, im.box, in.Next) {
		if err != nil {
			return false, err
		}
		rows = append(rows, row)
		if len(rows) > len(in.Items) {
			rows = rows[1:]
		}
		if slices.EqualFunc(in.Items, rows, intentEntry.is) {
			return true, nil
		}
	}
	return false, nil
}

// flush appends the batch. The journal gets the intent first, so that settlePending can look for
// the batch after a crash.
func (im *importer) flush(ctx context.Context) error {
	if len(im.batch) == 0 {
		return nil
	}
	in := intent{Box: im.box.String(), Next: im.next}
	for _, item := range im.batch {
		in.Items = append(in.Items, entryOf(item))
	}
	if err := im.journal.intend(ctx, in); err != nil {
		return err
	}
	uids, err := im.store.Append(ctx, im.box, im.messages())
	if err != nil {
		return im.failed(in, err)
	}
	if err := im.journal.finish(im.box, in, true); err != nil {
		return err
	}
	if len(uids) > 0 {
		im.next = uids[len(uids)-1] + 1
	}
	for i, item := range im.batch {
		im.watch.progress(im.name, item.Weight)
		if im.keepUIDs && item.UID != 0 && i < len(uids) && uids[i] != item.UID {
			im.lostUIDs++
		}
	}
	im.count.Found += len(im.batch)
	im.count.Imported += len(im.batch)
	clear(im.batch) // frees the texts
	im.batch, im.bytes = im.batch[:0], 0
	return nil
}

// failed records in the journal that the batch was not appended. If it is uncertain whether the
// batch was appended, it stays pending: after an error of kind Unknown, and after any error that is
// not from the store.
func (im *importer) failed(in intent, err error) error {
	if e, ok := errors.AsType[*mailbox.Error](err); ok && e.Kind != mailbox.Unknown {
		return errors.Join(err, im.journal.finish(im.box, in, false))
	}
	im.journal.open[im.box] = in
	return err
}

// messages returns the messages of the batch. It opens only one of them at a time.
func (im *importer) messages() iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		next := im.next
		for _, item := range im.batch {
			m := Message{Flags: item.Flags, Received: item.Received}
			ask := cmp.Or(item.UID, im.floor) // lower UIDs may have belonged to other messages that clients know
			if im.keepUIDs && ask >= next {
				m.UID, next = ask, ask
			}
			next++
			r, err := item.body()
			if err != nil {
				yield(Message{}, err)
				return
			}
			m.Body = r
			more := yield(m, nil)
			r.Close()
			if !more {
				return
			}
		}
	}
}
