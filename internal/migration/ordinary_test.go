package migration

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// forgetSightings makes the unfinished copy of ada look like one of 0.7.0.
func (l *lab) forgetSightings() {
	must(l.t, os.Remove(filepath.Join(l.front.data(), migrationplan.Folder, migrationplan.FileName(ada, ".seen"))))
}

func (l *lab) wantKept(want ...string) {
	l.t.Helper()
	got, err := l.front.subjects(ada, keptName)
	if !slices.Equal(got, want) || (err == nil) != (want != nil) {
		l.t.Errorf("got %q and %v in %s, want %q", got, err, keptName, want)
	}
}

// TestCopyOfEarlierReleaseContinues has a copier that deletes what it removes, and is interrupted twice.
func TestCopyOfEarlierReleaseContinues(t *testing.T) {
	forEachTarget(t, func(l *lab, target string) {
		deleted, stays := l.deliver(ada), l.deliver(ada)
		l.onCopy = func(mirror func() error) error {
			return errors.Join(mirror(), l.places[target].mail(ada).Delete(l.t.Context(), keptName))
		}
		l.wantFailure(l.interrupt(ada, target), "--max-pause")
		l.forgetSightings()
		l.front.deleteFirst(ada)
		dry := l.migrator(target)
		dry.DryRun = true
		if r := dry.Migrate(l.t.Context(), ada); r.Outcome != Planned {
			l.t.Errorf("got %+v from a dry run", r)
		}
		l.wantFailure(l.interrupt(ada, target), "--max-pause")
		if r := l.mustMigrate(ada, target); r.Kept != nil || r.Unproven == nil || r.Unproven.UIDs != "1" {
			l.t.Errorf("got %+v, want one unproven copy", r)
		}
		if r := l.migrate(ada, target); r.Outcome != Unchanged || r.Unproven != nil {
			l.t.Errorf("got %+v from a further run", r)
		}
		l.wantSubjects(ada, stays)
		l.wantKept(deleted)
	})
}

func TestCopyOfEarlierReleaseWithOtherChanges(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	ctx := t.Context()
	source := l.places["old"].mail(ada)
	inDeletedFolder, text := l.newMail()
	must(t, appendTo(ctx, source, mailboxNamed(t, source, "Work").ID, transfer.Message{Received: time.Now()}, []byte(text)))
	l.deliver(ada)
	l.wantFailure(l.interrupt(ada, placement.LocalName), "--max-pause")
	l.forgetSightings()
	must(t, source.Delete(ctx, "Work"))
	fileFirst(t, source, "Archive")
	l.mustMigrate(ada, placement.LocalName)
	l.wantKept(inDeletedFolder)

	l.wantFailure(l.interrupt(bob, placement.LocalName), "--max-pause")
	must(t, os.Remove(filepath.Join(l.front.data(), migrationplan.Folder, migrationplan.FileName(bob, ".seen"))))
	l.inject(placement.LocalName, bob) // takes a UID that the source has not given yet
	l.wantFailure(l.migrate(bob, placement.LocalName), "not seen at the source")
}

// fileFirst moves the first message of INBOX to another mailbox.
func fileFirst(t *testing.T, store imapimport.Store, name string) {
	inbox := mailboxNamed(t, store, mailbox.Inbox)
	m := readMail(t, store, inbox.ID)[0]
	must(t, appendTo(t.Context(), store, mailboxNamed(t, store, name).ID, transfer.Message{Received: m.Received}, m.text))
	must(t, store.Remove(t.Context(), inbox.ID, imap.UIDSetNum(m.UID)))
}

// TestMailFiledDuringCopy: no inventory has shown the mail in INBOX, from which the copier has got it.
func TestMailFiledDuringCopy(t *testing.T) {
	t.Parallel()
	for name, sameBytes := range map[string]bool{"a duplicate": true, "a twin with other bytes": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			source, target := l.places["old"].mail(ada), l.places["new"].mail(ada)
			subject := ""
			l.onCopy = func(mirror func() error) error {
				if subject != "" {
					return mirror()
				}
				subject = l.inject("old", ada)
				err := mirror()
				inbox := mailboxNamed(t, source, mailbox.Inbox)
				m := readMail(t, source, inbox.ID)[0]
				must(t, source.Remove(t.Context(), inbox.ID, imap.UIDSetNum(m.UID)))
				if !sameBytes {
					m.text = []byte(strings.Replace(string(m.text), "xxx", "yyy", 1))
				}
				lists := mailboxNamed(t, source, "Lists")
				must(t, target.AdoptUIDs(t.Context(), mailboxNamed(t, target, "Lists").ID, lists.UIDValidity, 1))
				for _, store := range []imapimport.Store{source, target} {
					must(t, appendTo(t.Context(), store, mailboxNamed(t, store, "Lists").ID, transfer.Message{Received: m.Received}, m.text))
				}
				return err
			}
			r := l.migrate(ada, "new")
			if r.Outcome != Migrated || (r.Kept == nil) != sameBytes {
				t.Fatalf("got %+v", r)
			}
			if sameBytes {
				l.wantKept()
			} else {
				l.wantKept(subject)
			}
		})
	}
}

// TestViews: a folder that claims to be a view is left out only if it is one.
func TestViews(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	ctx := t.Context()
	for user, isView := range map[string]bool{ada: true, bob: false} {
		source := l.places["old"].mail(user)
		l.deliver(user)
		m := readMail(t, source, mailboxNamed(t, source, mailbox.Inbox).ID)[0]
		if !isView { // the same size and date
			m.text = []byte(strings.Replace(string(m.text), "Subject: mail", "Subject: twin", 1))
		}
		box, err := source.CreateFor(ctx, "Important", []imap.MailboxAttr{imap.MailboxAttrImportant})
		must(t, err)
		must(t, appendTo(ctx, source, box.ID, transfer.Message{Received: m.Received}, m.text))
		r := l.mustMigrate(user, placement.LocalName)
		copied, _ := l.front.subjects(user, "Important")
		if slices.Contains(r.LeftOut, "Important") != isView || (len(copied) == 0) != isView {
			t.Errorf("got %+v and the copies %q, want that it is left out: %t", r, copied, isView)
		}
		if r := l.migrate(user, placement.LocalName); r.Outcome != Unchanged || r.Late != nil {
			t.Errorf("got %+v, want no late mail", r)
		}
	}
}
