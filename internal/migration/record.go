package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// A record describes the source at the moment of the switch. It is a file on the node that ran the command.
type record struct {
	migrationplan.SwitchFile
	Mailboxes map[string]position `json:"mailboxes"` // by their names at the source
	// TargetInbox is the UIDVALIDITY of INBOX at the target, or 0.
	TargetInbox uint32 `json:"target_inbox,omitempty"`

	// switched replaces Mailboxes on other nodes: mail with a later date is late.
	switched time.Time
}

// A position separates the messages that were copied from later ones.
type position struct {
	UIDValidity uint32   `json:"uidvalidity"`
	UIDNext     imap.UID `json:"uidnext"`
}

// LateMail is mail that has bypassed Starling, such as mail that has reached the source after the switch.
type LateMail struct {
	Mailbox  string `json:"mailbox"`
	Messages int    `json:"messages"`
	UIDs     string `json:"uids"`
}

// path returns the name of a file for the user.
func (r *run) path(extension string) string {
	return filepath.Join(r.Records, migrationplan.FileName(r.plan.User, extension))
}

func (r *run) lockUser() (*filelock.File, error) {
	if err := os.MkdirAll(r.Records, 0o700); err != nil {
		return nil, err
	}
	path := r.path(".lock")
	return filelock.Open(path, fmt.Errorf("the copier of an earlier run is still running: it has %s open", path))
}

func (r *run) writeRecord(source, target inventory) error {
	rec := record{
		Mailboxes:   map[string]position{},
		User:        r.plan.User,
		Written:     time.Now().UTC(),
		Source:      r.plan.Source,
		Target:      r.plan.Target.Name,
		TargetInbox: target.inboxValidity(),
	}
	for _, b := range source.boxes {
		rec.Mailboxes[b.Name] = position{b.UIDValidity, b.UIDNext}
	}
	text, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return atomicfile.Write(r.path(migrationplan.SwitchExtension), text, 0o600)
}

// readRecord returns the record of the user's migration to the target, or nil if none is known.
func (r *run) readRecord() (*record, error) {
	rec := new(record)
	text, err := os.ReadFile(r.path(migrationplan.SwitchExtension))
	if err == nil {
		err = json.Unmarshal(text, rec)
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case rec.Target == r.plan.Target.Name:
		if rec.Source.Name == r.plan.Source.Name { // a pool may give the user another server by now
			rec.Source.Address = r.plan.Source.Address
		}
		return rec, nil
	case r.plan.Switched.IsZero():
		return nil, nil
	}
	return &record{Source: r.plan.Source, switched: r.plan.Switched}, nil
}

// findLateMail looks for mail that has reached the former source of a migrated user. It copies nothing.
func (r *run) findLateMail(ctx context.Context) error {
	rec, err := r.readRecord()
	if err != nil {
		return err
	}
	if rec == nil {
		r.result.NoMigrationKnown = !r.plan.WasMigrated
		r.warn("no migration of the user is known here, so there is no source to check for late mail")
		return nil
	}
	r.result.From = rec.Source.Name
	former, err := r.open(ctx, rec.Source)
	if err != nil {
		return err
	}
	source, err := former.inventory(ctx)
	if err == nil {
		err = r.checkIdentity(ctx, &former, "source")
	}
	if err == nil {
		err = former.leaveOutViews(ctx, &source, func(imapimport.Mailbox) bool { return false })
	}
	if err != nil {
		return fmt.Errorf("the user is migrated, but the source cannot be checked for late mail: %w", err)
	}
	present, err := r.open(ctx, r.plan.Target)
	if err != nil {
		return err
	}
	target, err := present.inventory(ctx)
	if err == nil {
		err = present.leaveOutViews(ctx, &target, func(imapimport.Mailbox) bool { return false })
	}
	if err != nil {
		return fmt.Errorf("the user is migrated, but the target cannot be checked: %w", err)
	}
	if rec.TargetInbox != 0 && rec.TargetInbox != target.inboxValidity() {
		return fmt.Errorf("the account at the target has another UIDVALIDITY than at the switch, so it may have been replaced, and lack "+
			`the mail: restore it, or run "imapd upstream move %s %s --yes" and migrate the user again`,
			display.ShellWord(r.plan.User), display.ShellWord(cmp.Or(rec.Source.Upstream, placement.LocalName)))
	}
	r.result.Late = rec.lateMail(source, target)
	if len(r.result.Late) > 0 {
		r.result.FromUser = rec.Source.LoginName
	}
	return nil
}

// inboxValidity returns the UIDVALIDITY of INBOX, or 0.
func (v inventory) inboxValidity() uint32 {
	if inbox := byLocalName(v.boxes)[mailbox.Inbox]; inbox != nil {
		return inbox.UIDValidity
	}
	return 0
}

// lateMail returns the mail that was neither copied nor fetched since.
func (rec *record) lateMail(source, target inventory) (list []LateMail) {
	atSource, atTarget := countFingerprints(source.boxes), countFingerprints(target.boxes)
	for _, b := range source.boxes {
		var uids imap.UIDSet
		count := 0
		for _, m := range b.Messages {
			if f := fingerprintOf(m); rec.isLate(b, m) && atTarget[f] < atSource[f] {
				uids.AddNum(m.UID)
				count++
			}
		}
		if count > 0 {
			list = append(list, LateMail{Mailbox: b.Name, Messages: count, UIDs: uids.String()})
		}
	}
	return list
}

// isLate reports whether a message may have reached the source after the switch.
func (rec *record) isLate(b imapimport.Mailbox, m imapimport.Message) bool {
	if !rec.switched.IsZero() {
		return m.Received.Unix() >= rec.switched.Unix()
	}
	copied := rec.Mailboxes[b.Name]
	return b.UIDValidity != copied.UIDValidity || m.UID >= copied.UIDNext
}
