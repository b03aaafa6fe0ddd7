package admin

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

// CheckStore looks for faults in the store, and reports each one.
type CheckStore struct {
	Repair bool `json:"repair"`
	Deep   bool `json:"deep"`
}

func (o CheckStore) each(ctx context.Context, s *Service, report func(mailstore.Finding)) error {
	return s.Store.Check(ctx, mailstore.CheckOptions(o), report)
}

// StoreFormat returns the format of large messages in PostgreSQL, 1 or 2. If To is not 0, it first
// changes the format.
type StoreFormat struct {
	To int `json:"to"`
}

func (o StoreFormat) do(ctx context.Context, s *Service) (int, error) {
	return s.Store.Format(ctx, o.To)
}

// BackUp adds a backup to a directory on the server's machine, see mailstore.Backuper. The directory is
// given by an absolute path.
type BackUp struct {
	Folder string `json:"folder" log:"name"`
	Keep   int    `json:"keep"`
}

func (o BackUp) do(ctx context.Context, s *Service) (mailstore.Backup, error) {
	if err := checkFolder("back up", o.Folder); err != nil {
		return mailstore.Backup{}, err
	}
	return s.Store.BackUp(ctx, o.Folder, o.Keep)
}

// BackupChecked records for the metrics whether the backups in a directory are damaged.
type BackupChecked struct {
	Folder  string `json:"folder" log:"name"`
	Damaged bool   `json:"damaged"`
}

func (o BackupChecked) do(_ context.Context, s *Service) (None, error) {
	if err := checkFolder("back up", o.Folder); err != nil {
		return None{}, err
	}
	return None{}, s.Store.BackupChecked(o.Folder, o.Damaged)
}

func checkFolder(op, folder string) error {
	if !filepath.IsAbs(folder) {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the directory's path is not absolute"}
	}
	return nil
}

// openBackup calls OpenBackup, if the store has backups.
func (s *Service) openBackup(ctx context.Context, folder string, at time.Time) (mailstore.Store, error) {
	const op = "open backup"
	if s.OpenBackup == nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "only the embedded store can read its backups"}
	}
	if err := checkFolder(op, folder); err != nil {
		return nil, err
	}
	return s.OpenBackup(ctx, folder, at)
}

// MoveAccount moves a user's account to the shard of the name To, see mailstore.Operation. The
// error is of kind Cannot if the store has no shards.
type MoveAccount struct {
	User string `json:"-"`
	To   string `json:"to"`
}

func (o MoveAccount) each(ctx context.Context, s *Service, report func(mailstore.MoveReport)) error {
	u, err := s.userByName(ctx, o.User)
	if err != nil {
		return err
	}
	return s.Store.MoveAccount(ctx, u.Account, o.To, report)
}

// ShardOf returns the name of the shard that stores a user's account. The error is of kind Cannot
// if the store has no shards.
type ShardOf struct {
	User string `json:"-"`
}

func (o ShardOf) do(ctx context.Context, s *Service) (string, error) {
	u, err := s.user(ctx, o.User)
	if err != nil {
		return "", err
	}
	return s.Store.ShardOf(ctx, u.Account)
}

// The kinds of IndexWork.
const (
	IndexStatus   = "status"   // only report
	IndexRebuild  = "rebuild"  // remove the index and build a new one
	IndexComplete = "complete" // index the messages that are missing
	IndexVerify   = "verify"   // compare the index with all messages
	IndexFix      = "fix"      // verify the index, rebuild it if there are faults, and complete it
)

// An IndexWork does some work on the search index of each selected mailbox, and reports the
// results. If the work fails for one mailbox, its report has the error, and the work continues with
// the next one. The error is of kind Cannot if the store has no search index.
type IndexWork struct {
	Do      string `json:"do"`
	User    string `json:"user,omitempty" log:"user"` // empty: all users
	Mailbox string `json:"mailbox,omitempty"`         // empty: all mailboxes
	Rate    int    `json:"rate,omitempty"`            // messages a second; 0: no limit
	// Sum replaces the reports of mailboxes without faults or errors by one last report with their sum.
	Sum bool `json:"sum,omitempty"`
}

// An IndexReport is the result for one mailbox, or the progress of the work.
type IndexReport struct {
	// Total is the number of messages in all selected mailboxes. The first report has only this
	// field, and no other report has it.
	Total int `json:"total,omitempty"`
	// Read is the number of messages read since the last report. A report with this field has only
	// Read, User and Mailbox.
	Read int `json:"read,omitempty"`

	User    string       `json:"user,omitempty"`
	Mailbox string       `json:"mailbox,omitempty"`
	State   *IndexedText `json:"state,omitempty"` // at the end of the work
	// Summed is the number of mailboxes in State, if the report is that of IndexWork.Sum.
	Summed int `json:"summed,omitempty"`

	// Uncleared lists the nodes that may still have cached results from the old index. Only the last
	// report can have this field, and then has no other.
	Uncleared []string `json:"uncleared,omitempty"`
}

// AllNodes stands in IndexReport.Uncleared for the nodes that a command without a server cannot reach.
const AllNodes = "*"

// IndexedText is the state of a mailbox's index.
type IndexedText struct {
	Messages  int      `json:"messages"`  // in the mailbox
	Indexed   int      `json:"indexed"`   // in the index; some of them may be expunged
	Unindexed int      `json:"unindexed"` // messages after the last one in the index
	Always    int      `json:"always"`    // messages that every search must read, since the index cannot exclude them
	Size      int64    `json:"size"`      // of the index, in bytes
	Faults    []string `json:"faults,omitempty"`
	Rebuilt   bool     `json:"rebuilt,omitempty"`
	Error     string   `json:"error,omitempty"`
}

// Add adds the numbers of another mailbox.
func (t *IndexedText) Add(other *IndexedText) {
	t.Messages += other.Messages
	t.Indexed += other.Indexed
	t.Unindexed += other.Unindexed
	t.Always += other.Always
	t.Size += other.Size
}

// An indexedBox is a mailbox that an IndexWork selects.
type indexedBox struct {
	user string
	*mailstore.MailboxSummary
}

func (w IndexWork) command() string { return "index " + w.Do }

func (w IndexWork) each(ctx context.Context, s *Service, report func(IndexReport)) error {
	const op = "search index"
	if !slices.Contains([]string{IndexStatus, IndexRebuild, IndexComplete, IndexVerify, IndexFix}, w.Do) {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "unknown work on the index"}
	}
	boxes, err := s.indexedBoxes(ctx, w)
	if err != nil {
		return err
	}
	defer w.forgetSearches(ctx, s, report)
	total := 0
	for _, b := range boxes {
		total += b.Messages
	}
	report(IndexReport{Total: total})
	sum := IndexReport{State: new(IndexedText)}
	for _, b := range boxes {
		state, exists := w.stateAfter(ctx, s, b, report)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !exists: // deleted meanwhile
		case w.Sum && state.Error == "" && len(state.Faults) == 0:
			sum.State.Add(&state)
			sum.Summed++
		default:
			report(IndexReport{User: b.user, Mailbox: b.Name, State: new(state)})
		}
	}
	if sum.Summed > 0 {
		report(sum)
	}
	return nil
}

// forgetSearches clears the cached results after work that changes the index, even if it was
// interrupted. It does not depend on faults: an earlier run may have corrected them.
func (w IndexWork) forgetSearches(ctx context.Context, s *Service, report func(IndexReport)) {
	if w.Do == IndexStatus || w.Do == IndexVerify || s.ForgetSearches == nil {
		return
	}
	uncleared := s.ForgetSearches(context.WithoutCancel(ctx))
	if len(uncleared) > 0 {
		report(IndexReport{Uncleared: uncleared})
	}
}

// stateAfter does the work on one mailbox, and returns the state of its index.
func (w IndexWork) stateAfter(
	ctx context.Context, s *Service, b indexedBox, report func(IndexReport),
) (state IndexedText, exists bool) {
	if w.Do == IndexStatus && b.NoIndex && s.SearchEngine == nil {
		return IndexedText{Messages: b.Messages, Unindexed: b.Messages}, true
	}
	m := s.maintenance(w.Rate, func(n int) { report(IndexReport{User: b.user, Mailbox: b.Name, Read: n}) })
	err := w.workOn(ctx, m, b.ID, &state)
	status, failed := m.Status(ctx, b.ID)
	err = errors.Join(err, failed)
	if err != nil {
		state.Error = err.Error()
	}
	state.Messages = b.Messages
	state.Indexed = status.Indexed
	state.Unindexed = status.Waiting
	state.Always = status.Any
	state.Size = status.Size
	return state, mailbox.KindOf(err) != mailbox.NonExistent
}

// maintenance returns the Maintenance of the search index that is in use: the one of SearchEngine,
// or the one in the store.
func (s *Service) maintenance(rate int, report func(messages int)) search.Maintenance {
	if s.SearchEngine != nil {
		return s.SearchEngine(rate, report)
	}
	return search.NewMaintainer(search.Options{Store: s.Store, Rate: rate, Extraction: s.Extraction}, report)
}

func (s *Service) indexedBoxes(ctx context.Context, w IndexWork) (list []indexedBox, err error) {
	users, err := s.users(ctx, listOfName(w.User))
	if err != nil {
		return nil, err
	}
	var all map[mailbox.AccountID][]mailstore.MailboxSummary
	if w.User == "" {
		all, err = s.Store.MailboxList(ctx)
		if err != nil {
			return nil, err
		}
	}
	for _, u := range users {
		boxes, listed := all[u.Account]
		if !listed {
			boxes, err = s.mailboxesOf(ctx, u.Account)
			if mailbox.KindOf(err) == mailbox.NonExistent && w.User == "" {
				continue // removed meanwhile
			}
			if err != nil {
				return nil, err
			}
		}
		for i := range boxes {
			if w.Mailbox == "" || boxes[i].Name == mailbox.CanonicalName(w.Mailbox) {
				list = append(list, indexedBox{u.Name, &boxes[i]})
			}
		}
	}
	if len(list) == 0 && w.Mailbox != "" {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: "search index", Text: "no such mailbox"}
	}
	return list, nil
}

func (s *Service) mailboxesOf(ctx context.Context, account mailbox.AccountID) (list []mailstore.MailboxSummary, err error) {
	infos, err := s.Store.List(ctx, account)
	for _, b := range infos {
		if !b.ID.IsZero() {
			list = append(list, mailstore.MailboxSummary{ID: b.ID, Name: b.Name, Messages: int(b.Counts.Messages)})
		}
	}
	return list, err
}

// workOn does the work on one mailbox.
func (w IndexWork) workOn(ctx context.Context, m search.Maintenance, box mailbox.ID, state *IndexedText) (err error) {
	if w.Do == IndexVerify || w.Do == IndexFix {
		state.Faults, err = m.Verify(ctx, box)
	}
	switch {
	case err != nil, w.Do == IndexStatus, w.Do == IndexVerify:
		return err
	case w.Do == IndexRebuild, len(state.Faults) > 0:
		state.Rebuilt = true
		return m.Rebuild(ctx, box)
	}
	return m.Complete(ctx, box)
}
