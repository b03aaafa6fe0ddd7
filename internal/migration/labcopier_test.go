package migration

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// serveCopier writes the program in l.copier. It passes each call to the test through two named pipes.
func (l *lab) serveCopier() {
	l.onCopy = func(mirror func() error) error { return mirror() }
	dir := l.t.TempDir()
	open := func(name string) *os.File {
		must(l.t, syscall.Mkfifo(filepath.Join(dir, name), 0o600))
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
		must(l.t, err)
		return f
	}
	calls, results := open("calls"), open("results")
	l.copier = filepath.Join(dir, "copy")
	script := "#!/bin/sh\ncd " + dir + "\necho $IMAPD_USER :$IMAPD_SOURCE_PORT :$IMAPD_TARGET_PORT >calls\n" +
		"read -r result <results\necho \"$result\"\ntest \"$result\" = '<nil>'\n"
	syscall.ForkLock.RLock() // a child of another test would keep the file open, and so busy
	err := os.WriteFile(l.copier, []byte(script), 0o700)
	syscall.ForkLock.RUnlock()
	must(l.t, err)

	var serving sync.WaitGroup
	serving.Go(func() {
		for lines := bufio.NewScanner(calls); lines.Scan(); {
			words := strings.Fields(lines.Text())
			from, to := l.placeWithPort(words[1]).mail(words[0]), l.placeWithPort(words[2]).mail(words[0])
			fmt.Fprintln(results, l.onCopy(func() error { return mirror(l.t, from, to) }))
		}
	})
	l.t.Cleanup(func() {
		calls.Close()
		serving.Wait()
		results.Close()
	})
}

func (l *lab) placeWithPort(suffix string) *site {
	for _, s := range l.places {
		if _, port, _ := net.SplitHostPort(s.Addresses()["imap"]); suffix == ":"+port {
			return s
		}
	}
	return l.front
}

// mirror copies INBOX as the guide's copier does: it moves other messages to keptName, and fails if the
// target has used a UID already.
func mirror(t *testing.T, from, to imapimport.Store) error {
	ctx := t.Context()
	source, target := mailboxNamed(t, from, mailbox.Inbox), mailboxNamed(t, to, mailbox.Inbox)
	kept := mailboxNamed(t, to, keptName)
	missing := readMail(t, from, source.ID)
	for _, m := range readMail(t, to, target.ID) {
		i := slices.IndexFunc(missing, func(original storedMail) bool { return original.UID == m.UID && bytes.Equal(original.text, m.text) })
		if i >= 0 {
			missing = slices.Delete(missing, i, i+1)
			continue
		}
		must(t, appendTo(ctx, to, kept.ID, transfer.Message{Received: m.Received}, m.text))
		must(t, to.Remove(ctx, target.ID, imap.UIDSetNum(m.UID)))
	}
	if target.UIDValidity != source.UIDValidity {
		if err := to.AdoptUIDs(ctx, target.ID, source.UIDValidity, 1); err != nil {
			return err
		}
	}
	for _, m := range missing {
		if err := appendTo(ctx, to, target.ID, transfer.Message{UID: m.UID, Flags: m.Flags, Received: m.Received}, m.text); err != nil {
			return err
		}
	}
	target = mailboxNamed(t, to, mailbox.Inbox)
	if target.Counts.UIDNext < source.Counts.UIDNext { // the last messages were expunged
		must(t, appendTo(ctx, to, target.ID, transfer.Message{UID: source.Counts.UIDNext - 1}, []byte("\r\n")))
		must(t, to.Remove(ctx, target.ID, imap.UIDSetNum(source.Counts.UIDNext-1)))
	}
	return to.RaiseModSeq(ctx, target.ID, max(source.ModSeq, target.ModSeq)+100)
}
