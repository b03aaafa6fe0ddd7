package migration

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/migration/plan"
)

// A record describes the source at the moment of the switch. It is a file on the node that ran the command.
type record struct {
	Source    plan.Side           `json:"source"`
	Target    string              `json:"target"`
	Mailboxes map[string]position `json:"mailboxes"` // by their names at the source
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
func (r *run) path(extension string) string { return r.pathFor(r.plan.User, extension) }

func (r *run) pathFor(subject, extension string) string {
	sum := sha256.Sum256([]byte(subject))
	return filepath.Join(r.Records, hex.EncodeToString(sum[:16])+extension)
}

func (r *run) lockUser() (*filelock.File, error) {
	if err := os.MkdirAll(r.Records, 0o700); err != nil {
		return nil, err
	}
	path := r.path(".lock")
	return filelock.Open(path, fmt.Errorf("the copier of an earlier run is still running: it has %s open", path))
}

func (r *run) writeRecord(source inventory) error {
	rec := record{Source: r.plan.Source, Target: r.plan.Target.Name, Mailboxes: map[string]position{}}
	for _, b := range source.boxes {
		rec.Mailboxes[b.Name] = position{b.UIDValidity, b.UIDNext}
	}
	text, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return atomicfile.Write(r.path(".json"), text, 0o600)
}

// findLateMail looks for mail that has reached the former source of a migrated user. It copies nothing.
func (r *run) findLateMail(ctx context.Context) error {
	var rec record
	text, err := os.ReadFile(r.path(".json"))
	if err == nil {
		err = json.Unmarshal(text, &rec)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if rec.Target != r.plan.Target.Name {
		r.say("this node has not migrated the user there, so it cannot look for late mail at the source")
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
	if err != nil {
		return fmt.Errorf("the user is migrated, but the source cannot be checked for late mail: %w", err)
	}
	r.result.Late = rec.lateMail(source, nil)
	if len(r.result.Late) == 0 {
		return nil
	}
	fetched, err := r.mailAtTarget(ctx)
	if err != nil {
		return fmt.Errorf("the source has late mail, but the target cannot be checked for it: %w", err)
	}
	r.result.Late = rec.lateMail(source, fetched)
	return nil
}

func (r *run) mailAtTarget(ctx context.Context) (map[fingerprint]bool, error) {
	present, err := r.open(ctx, r.plan.Target)
	if err != nil {
		return nil, err
	}
	target, err := present.inventory(ctx)
	if err != nil {
		return nil, err
	}
	return fingerprintsIn(target.boxes), nil
}

// lateMail returns the mail that was neither copied nor fetched since.
func (rec *record) lateMail(source inventory, fetched map[fingerprint]bool) (list []LateMail) {
	for _, b := range source.boxes {
		copied := rec.Mailboxes[b.Name]
		var uids imap.UIDSet
		count := 0
		for _, m := range b.Messages {
			isLate := b.UIDValidity != copied.UIDValidity || m.UID >= copied.UIDNext
			if isLate && !fetched[fingerprintOf(m)] {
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
