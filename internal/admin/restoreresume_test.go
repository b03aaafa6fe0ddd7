package admin

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A watchedBackup calls before for each message that is read. An error replaces the message.
type watchedBackup struct {
	mailstore.Store
	before func(mailbox.ID, imap.UID) error
}

func (*watchedBackup) Close() error { return nil }

func (b *watchedBackup) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if err := b.before(box, uid); err != nil {
		return nil, err
	}
	return b.Store.Body(ctx, box, uid)
}

func TestRestoreUserResumes(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	backup := &watchedBackup{Store: newService(t).Store}
	old, err := backup.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	inbox, err := backup.Lookup(ctx, old.Account, mailbox.Inbox)
	must(err)
	add := func() {
		draft, err := backup.Receive(ctx, strings.NewReader("Subject: x\r\n\r\ny\r\n"), 100)
		must(err)
		defer draft.Discard()
		_, err = backup.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft}})
		must(err)
	}
	for range 4 {
		add()
	}
	s := newService(t)
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) { return backup, nil }
	restore := func(ctx context.Context, as string, want mailbox.Kind, text string) {
		t.Helper()
		_, err := s.Do(ctx, RestoreUserFrom{Folder: "/backup", User: "ada", As: as})
		if mailbox.KindOf(err) != want || err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("restore as %s: %v, want kind %v and %q", as, err, want, text)
		}
	}
	// The damaged UID 2 makes the restore copy single messages, so that it stops within the mailbox.
	failAtLast := func(fail func() error) {
		backup.before = func(_ mailbox.ID, uid imap.UID) error {
			switch uid {
			case 2:
				return &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
			case 4:
				return fail()
			}
			return nil
		}
	}
	outage := func() error { return &mailbox.Error{Kind: mailbox.Unavailable, Op: "read body"} }

	cancelled, cancel := context.WithCancel(ctx)
	defer cancel()
	failAtLast(func() error {
		cancel()
		return cancelled.Err()
	})
	restore(cancelled, "ada", mailbox.KindOf(context.Canceled), "repeat the command")
	failAtLast(outage)
	restore(ctx, "ada", mailbox.Unavailable, "repeat the command")
	failAtLast(func() error { return nil })
	restore(ctx, "ada", mailbox.Corrupt, "UID 2")
	u, err := s.Store.User(ctx, "ada")
	must(err)
	restored, err := s.Store.Lookup(ctx, u.Account, mailbox.Inbox)
	must(err)
	if restored.Counts.Messages != 3 || restored.UIDValidity != inbox.UIDValidity || u.Disabled {
		t.Errorf("INBOX is %+v; disabled: %v", restored, u.Disabled)
	}
	if least := inbox.ModSeq + 1<<31; restored.ModSeq < least { // clients may have seen changes after the backup
		t.Errorf("got HIGHESTMODSEQ %d, want at least %d", restored.ModSeq, least)
	}

	// A complete user is never continued.
	_, err = s.Do(ctx, SetDisabled{User: "ada", Disabled: true})
	must(err)
	restore(ctx, "ada", mailbox.AlreadyExists, "")

	// Another backup would mix two states of the mail.
	failAtLast(outage)
	restore(ctx, "second", mailbox.Unavailable, "repeat the command")
	add()
	restore(ctx, "second", mailbox.Cannot, "another user or backup")

	// A lasting fault frees the name.
	failAtLast(func() error { return &mailbox.Error{Kind: mailbox.Cannot, Op: "read body"} })
	restore(ctx, "third", mailbox.Cannot, "read body")
	if _, err := s.Store.User(ctx, "third"); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Errorf("after a lasting fault: %v", err)
	}
}
