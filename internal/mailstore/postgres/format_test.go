package postgres

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// deliver appends a mail for several recipients, and returns the message of each.
func deliver(t *testing.T, s *Store, rest []byte, boxes ...mailbox.ID) (texts []string) {
	t.Helper()
	var previous mailstore.Draft
	for i, box := range boxes {
		own := fmt.Sprintf("Delivered-To: %s\r\n", strings.Repeat("a", i+1))
		texts = append(texts, own+string(rest))
		d, err := s.Receive(t.Context(), mailstore.RecipientCopy{Reader: strings.NewReader(texts[i]), Own: len(own), Previous: previous}, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Discard()
		previous = d
		if _, err := s.Append(t.Context(), box, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
	}
	return texts
}

func setFormat(t *testing.T, s *Store, to int) {
	t.Helper()
	got, err := s.Format(t.Context(), to)
	if got != to || err != nil {
		t.Fatalf("format %d instead of %d: %v", got, to, err)
	}
}

// settle deletes all blobs that no message needs, and checks the store.
func settle(t *testing.T, s *Store, blobs int) {
	t.Helper()
	for range 2 {
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n, faults := count(t, s), check(t, s, true); n != blobs || len(faults) > 0 {
		t.Errorf("%d blobs instead of %d; faults: %+v", n, blobs, faults)
	}
}

func TestFramesSchema(t *testing.T) {
	if _, err := fs.Stat(migrations, fmt.Sprintf("migrations/%05d_frames.sql", framesSchema)); err != nil {
		t.Error(err)
	}
}

// TestFormats delivers to three recipients in both formats, and changes between them.
func TestFormats(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url, BodyGrace: time.Microsecond, MaintainEvery: time.Hour})
	_, ada := addAccount(t, s, "ada")
	_, bob := addAccount(t, s, "bob")
	_, cy := addAccount(t, s, "cy")
	texts := deliver(t, s, mail(1, 200_000), ada, bob, cy)
	same := func() {
		t.Helper()
		if string(body(t, s, bob, 1)) != texts[1] || string(body(t, s, cy, 1)) != texts[2] {
			t.Error("a message has changed")
		}
	}
	expunge(t, s, ada)
	settle(t, s, 1)
	same()

	late := receiveMail(t, s, mail(2, 200_000))
	setFormat(t, s, 1)
	if _, err := s.Append(t.Context(), ada, []mailstore.Incoming{{Draft: late}}); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("a body with frames after the return to format 1: %v", err)
	}
	late.Discard()
	settle(t, s, 2)
	same()
	deliver(t, s, mail(3, 200_000), ada, bob)
	settle(t, s, 4)
	if n := one[int](t, url, `SELECT count(*) FROM bodies WHERE encoding <> 0 OR data IS NOT NULL`); n > 0 || one[int](t, url, `SELECT since FROM compatibility`) != 7 {
		t.Errorf("earlier programs cannot use the database: %d bodies with frames", n)
	}

	setFormat(t, s, 2)
	deliver(t, s, mail(4, 200_000), ada, bob, cy)
	settle(t, s, 5)
	same()
	for _, box := range []mailbox.ID{ada, bob, cy} {
		expunge(t, s, box)
	}
	settle(t, s, 0)
}

// TestFormatDamaged: earlier programs stay out until a message without its blob is rewritten too.
func TestFormatDamaged(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url})
	_, ada := addAccount(t, s, "ada")
	deliver(t, s, mail(1, 200_000), ada)
	id := blob.ID(one[[]byte](t, url, `SELECT blob FROM bodies`))
	b, err := s.blobs.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	saved, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	if err := errors.Join(err, b.Close(), s.blobs.Delete(t.Context(), id)); err != nil {
		t.Fatal(err)
	}
	deliver(t, s, mail(2, 200_000), ada)
	if _, err := s.Format(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "missing or damaged (1)") {
		t.Errorf("with a missing blob: %v", err)
	}
	if since := one[int](t, url, `SELECT since FROM compatibility`); since != framesSchema {
		t.Errorf("programs of schema %d are admitted", since)
	}
	if _, err := s.blobs.Put(t.Context(), id, bytes.NewReader(saved)); err != nil {
		t.Fatal(err)
	}
	setFormat(t, s, 1)
}

// TestSlowRecipient: one recipient deletes a mail while the transaction of another one is open. The
// blob must stay, however long this transaction takes.
func TestSlowRecipient(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url, BodyGrace: time.Microsecond, MaintainEvery: time.Hour})
	_, ada := addAccount(t, s, "ada")
	deliver(t, s, mail(1, 200_000), ada)
	settle(t, s, 1)
	slow, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close(context.Background())
	if _, err := slow.Exec(t.Context(), `BEGIN; INSERT INTO bodies (account, body, encoding, email_id, preview, blob, structure, data)
		SELECT account + 1, body, encoding, email_id, preview, blob, structure, data FROM bodies`); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		expunge(t, s, ada)
		for range 2 {
			if err := s.Maintain(t.Context()); err != nil {
				t.Error(err)
			}
		}
	}()
	eventually(t, func() bool {
		select {
		case <-done:
			return true
		default:
			return one[bool](t, url, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid')`)
		}
	})
	if _, err := slow.Exec(t.Context(), `COMMIT`); err != nil {
		t.Fatal(err)
	}
	<-done
	if n := count(t, s); n != 1 {
		t.Errorf("%d blobs, want the one of the slow recipient", n)
	}
}

// TestFormatKeepsSharedQuotas: format 1 does not admit programs that would not count shared quotas.
func TestFormatKeepsSharedQuotas(t *testing.T) {
	s := open(t, Options{})
	if err := s.SetSharedQuota(t.Context(), "@team", mailbox.SharedQuotaChange{}); err != nil {
		t.Fatal(err)
	}
	setFormat(t, s, 1)
	if since := one[int](t, s.o.URL, `SELECT since FROM compatibility`); since != sharedSince {
		t.Errorf("programs of schema %d are admitted", since)
	}
}

// interrupting is a blob store that calls step before and after each Put, and fails with its error.
type interrupting struct {
	blob.Store
	step func() error
}

func (s interrupting) Put(ctx context.Context, id blob.ID, r io.Reader) (n int64, err error) {
	if err = s.step(); err == nil {
		n, err = s.Store.Put(ctx, id, r)
	}
	return n, cmp.Or(err, s.step())
}

// TestFormatInterrupted stops the return to format 1 before and after each new blob. All mail stays
// readable, earlier programs stay out, and the command can be repeated.
func TestFormatInterrupted(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), BodyGrace: time.Microsecond, OrphanAge: time.Microsecond, NoMaintenance: true}
	s := open(t, o)
	_, ada := addAccount(t, s, "ada")
	_, bob := addAccount(t, s, "bob")
	o.NoMaintenance = true // it writes blobs too

	left := 0 // steps until the interruption
	o.Blobs = interrupting{o.Blobs, func() error {
		if left--; left == -1 {
			return context.Canceled
		}
		return nil
	}}
	command := open(t, o)
	for at := range 4 {
		uid := imap.UID(at + 1)
		setFormat(t, s, 2)
		texts := deliver(t, s, mail(at, 200_000), ada, bob)
		same := func(blobs int) {
			t.Helper()
			cleanUp(t, s)
			ageRecord(t, s, cleanup.QuarantineTime)
			cleanUp(t, s)
			settle(t, s, 2*at+blobs)
			if string(body(t, s, ada, uid)) != texts[0] || string(body(t, s, bob, uid)) != texts[1] {
				t.Errorf("step %d: a message has changed", at)
			}
		}
		left = at
		if _, err := command.Format(t.Context(), 1); !errors.Is(err, context.Canceled) {
			t.Fatalf("step %d: %v", at, err)
		}
		if format, err := s.Format(t.Context(), 0); mailbox.KindOf(err) != mailbox.Cannot || !strings.Contains(err.Error(), `"imapd store-format 1" again`) {
			t.Errorf("step %d: format %d, %v", at, format, err)
		}
		if since := one[int](t, o.URL, `SELECT since FROM compatibility`); since != framesSchema {
			t.Errorf("step %d: programs of schema %d are admitted", at, since)
		}
		same(1 + at/2)
		setFormat(t, command, 1)
		same(2)
	}
}

// TestFormatInGroup: a body that comes too late for format 2 does not fail the other requests of its
// transaction.
func TestFormatInGroup(t *testing.T) {
	s := open(t, Options{})
	_, ada := addAccount(t, s, "ada")
	add(t, s, ada, mail(1, 300))
	setFormat(t, s, 1)
	var group []*request
	for _, encoding := range []incoming.Encoding{incoming.Frames, incoming.Plain} {
		group = append(group, &request{op: "append", boxes: []mailbox.ID{ada}, reads: true, run: func(t *tx) error {
			t.Exec(`INSERT INTO bodies (account, body, encoding, email_id, preview, structure, data)
				SELECT account, body + 1, $1, email_id, preview, structure, data FROM bodies`, int16(encoding))
			return nil
		}})
	}
	s.commitGroup(group)
	if mailbox.KindOf(group[0].err) != mailbox.Unavailable || group[1].err != nil {
		t.Errorf("with frames: %v; without: %v", group[0].err, group[1].err)
	}
}

// TestFormatOvertaken chooses format 2 while the return to format 1 writes its first blob.
func TestFormatOvertaken(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after int  // messages with frames
		again         bool // a further return to format 1 begins
	}{{"no new mail", 1, 0, false}, {"new mail", 1, 1, false}, {"more to rewrite", 3, 0, false}, {"twice", 1, 1, true}} {
		t.Run(c.name, func(t *testing.T) {
			o := Options{URL: database(t), Blobs: blobs(t)}
			s := open(t, o)
			_, ada := addAccount(t, s, "ada")
			deliver(t, s, mail(1, 200_000), slices.Repeat([]mailbox.ID{ada}, c.before)...)
			overtake := sync.OnceFunc(func() {
				setFormat(t, s, 2)
				deliver(t, s, mail(2, 200_000), slices.Repeat([]mailbox.ID{ada}, c.after)...)
				if c.again {
					exec(t, o.URL, `UPDATE compatibility SET frames = false`)
				}
			})
			o.NoMaintenance = true // it writes blobs too
			o.Blobs = interrupting{o.Blobs, func() error {
				overtake()
				return nil
			}}
			if _, err := open(t, o).Format(t.Context(), 1); mailbox.KindOf(err) != mailbox.InUse || !strings.Contains(err.Error(), "was run meanwhile") {
				t.Errorf("the return to format 1: %v", err)
			}
			if n := one[int](t, o.URL, `SELECT count(*) FROM bodies WHERE encoding = 3`); n != c.before+c.after-1 {
				t.Errorf("%d bodies have frames", n)
			}
			setFormat(t, s, 1)
		})
	}
}

// TestFormatSpace runs the manual's query for the space that format 1 needs.
func TestFormatSpace(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/guides/store-upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	query := regexp.MustCompile(`SELECT count[^;]*`).Find(manual)
	s := open(t, Options{})
	_, ada := addAccount(t, s, "ada")
	_, bob := addAccount(t, s, "bob")
	deliver(t, s, mail(1, 200<<10), ada, bob)
	if _, err := s.Copy(t.Context(), ada, ada, imap.UIDSetNum(1)); err != nil { // shares the body in both formats
		t.Fatal(err)
	}
	if got := one[string](t, s.o.URL, `SELECT q::text FROM (`+string(query)+`) AS q`); got != `(2,"400 kB")` {
		t.Errorf("the query returns %s", got)
	}
}
