package cleanup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

const (
	user   = "ada"
	inline = 1000 // larger messages have a blob
)

// An installation is a store with the mistakes that an operator can make with it.
type installation struct {
	open     func() (mailstore.Store, error)
	copy     func() // keeps the present state of the closed database for later mistakes
	mistakes []func(*ledger)
	ordinary []func(*ledger) // operations that are no mistakes
	blobs    func() (blob.Store, error)
}

// A ledger has the acknowledged messages of a test.
type ledger struct {
	t     *testing.T
	rand  *rand.Rand
	inbox mailbox.ID
	mail  map[imap.UID][]byte
	lost  map[imap.UID]bool // with a damaged log; their UIDs must not be used again
	// rebooted means that the database cannot be told from a clone, so it may ask for a confirmation.
	rebooted bool
}

// TestMistakes mixes deliveries with mistakes and ordinary operations, in the order that a seed
// decides. After each mistake is corrected, every acknowledged message must be readable, unless it was
// only in a damaged write-ahead log and the store has reported the loss. No guard may stay in the way:
// mail is accepted, and purged mail frees its space.
func TestMistakes(t *testing.T) {
	for name, install := range map[string]func(*testing.T) installation{
		"sqlite":   embedded,
		"postgres": onDirectory,
		"s3":       onBucket,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const seed = 86
			in := install(t)
			l := &ledger{
				t:    t,
				rand: rand.New(rand.NewPCG(seed, 0)),
				mail: make(map[imap.UID][]byte),
				lost: make(map[imap.UID]bool),
			}
			l.with(in.open, l.addUser)
			steps := slices.Concat(in.mistakes, in.ordinary)
			for _, i := range l.rand.Perm(len(steps)) {
				l.with(in.open, l.deliver)
				in.copy()
				l.with(in.open, l.deliver)
				steps[i](l)
				l.with(in.open, func(s mailstore.Store) {
					l.verify(s)
					l.purge(s, in.blobs)
				})
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *ledger) with(open func() (mailstore.Store, error), use func(mailstore.Store)) {
	l.t.Helper()
	s, err := open()
	must(l.t, err)
	defer func() { must(l.t, s.Close()) }()
	use(s)
}

func (l *ledger) addUser(s mailstore.Store) {
	u, err := s.AddUser(l.t.Context(), mailbox.User{Name: user}, nil)
	must(l.t, err)
	inbox, err := s.Lookup(l.t.Context(), u.Account, mailbox.Inbox)
	must(l.t, err)
	l.inbox = inbox.ID
}

// deliver adds small and large messages, of which the first is large.
func (l *ledger) deliver(s mailstore.Store) {
	for i := range 2 + l.rand.IntN(3) {
		must(l.t, l.deliverOne(s, i == 0 || l.rand.IntN(2) == 0))
	}
	must(l.t, s.(storetest.Maintainer).Maintain(l.t.Context()))
}

func (l *ledger) deliverOne(s mailstore.Store, large bool) error {
	text := fmt.Appendf(nil, "Subject: %d\r\n\r\n", len(l.mail))
	for large && len(text) < 5*inline {
		text = fmt.Appendf(text, "%x\r\n", l.rand.Uint64())
	}
	draft, err := s.Receive(l.t.Context(), bytes.NewReader(text), int64(len(text)))
	if err != nil {
		return err
	}
	defer draft.Discard()
	appended, err := s.Append(l.t.Context(), l.inbox, []mailstore.Incoming{{Draft: draft}})
	if err != nil {
		return err
	}
	uid := appended.Change.Added[0].Start
	if l.mail[uid] != nil {
		l.t.Errorf("UID %d is used twice", uid)
	}
	l.mail[uid] = text
	return nil
}

func (l *ledger) verify(s mailstore.Store) {
	must(l.t, s.(storetest.Maintainer).Maintain(l.t.Context()))
	for uid, want := range l.mail {
		if l.lost[uid] {
			continue
		}
		body, err := s.Body(l.t.Context(), l.inbox, uid)
		must(l.t, err)
		got, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
		must(l.t, errors.Join(err, body.Close()))
		if !bytes.Equal(got, want) {
			l.t.Fatalf("the message with UID %d has changed", uid)
		}
	}
}

// acceptReportedLoss marks messages as lost, if the store reports a damaged log. The safe messages were
// not in this log.
func (l *ledger) acceptReportedLoss(s *sqlite.Store, safe map[imap.UID][]byte) {
	reports := s.DamagedLogs()
	if len(reports) == 0 {
		return
	}
	for uid := range l.mail {
		if safe[uid] != nil {
			continue
		}
		body, err := s.Body(l.t.Context(), l.inbox, uid)
		if err != nil {
			l.lost[uid] = true
			continue
		}
		must(l.t, body.Close())
	}
	for _, report := range reports {
		must(l.t, os.Remove(report))
	}
}

// misuse lets a wrong store delete all that it can. It may refuse to open.
func (l *ledger) misuse(open func() (mailstore.Store, error)) {
	ctx := l.t.Context()
	s, err := open()
	if mailbox.KindOf(err) == mailbox.Cannot {
		return
	}
	must(l.t, err)
	if err := s.RemoveUser(ctx, named.Account(ctx, s, user), nil); mailbox.KindOf(err) != mailbox.NonExistent {
		must(l.t, err)
	}
	must(l.t, s.Check(ctx, mailstore.CheckOptions{Repair: true}, func(mailstore.Finding) {}))
	for range 3 {
		must(l.t, s.(storetest.Maintainer).Maintain(ctx))
	}
	must(l.t, s.Close())
}

// whileAway calls f while a directory has another name.
func whileAway(t *testing.T, dir string, f func()) {
	must(t, os.Rename(dir, dir+".away"))
	f()
	must(t, os.RemoveAll(dir))
	must(t, os.Rename(dir+".away", dir))
}

// ageFiles makes the blobs in a directory look a year old, as after a jump of the clock.
func ageFiles(t *testing.T, dir string) {
	files, err := filepath.Glob(filepath.Join(dir, "??", "*"))
	must(t, err)
	then := time.Now().AddDate(-1, 0, 0)
	for _, file := range files {
		must(t, os.Chtimes(file, then, then))
	}
}

func read(t *testing.T, path string) []byte {
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

// usedPart returns a write-ahead log without the zeros that the store allocates in advance.
func usedPart(log []byte) []byte {
	const header, frameHeader = 32, 24
	frame := frameHeader + int(binary.BigEndian.Uint32(log[8:]))
	frames := (len(bytes.TrimRight(log, "\x00")) - header + frame - 1) / frame
	return log[:header+frames*frame]
}

func openEmbedded(t *testing.T, dir string) func() (mailstore.Store, error) {
	return func() (mailstore.Store, error) {
		return sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Inline: inline, Reserve: 3 << 20, NoMaintenance: true})
	}
}

// emptyDatabase returns the file of a new embedded store.
func emptyDatabase(t *testing.T) []byte {
	dir := t.TempDir()
	s, err := openEmbedded(t, dir)()
	must(t, err)
	must(t, s.Close())
	return read(t, filepath.Join(dir, "mail.db"))
}

func embedded(t *testing.T) installation {
	dir := filepath.Join(t.TempDir(), "data")
	database, blobs := filepath.Join(dir, "mail.db"), filepath.Join(dir, "blobs")
	open := openEmbedded(t, dir)
	var older []byte
	swap := func(l *ledger, wrong []byte) {
		right := read(t, database)
		must(t, os.WriteFile(database, wrong, 0o600))
		ageFiles(t, blobs)
		l.with(open, func(s mailstore.Store) { _ = l.deliverOne(s, true) }) // an acknowledged one is in the ledger
		l.misuse(open)
		must(t, os.WriteFile(database, right, 0o600))
	}
	// crash leaves the files as kill -9 does, except for the log, which writeLog may damage.
	crash := func(writeLog func(*ledger, []byte) error) func(*ledger) {
		return func(l *ledger) {
			safe := maps.Clone(l.mail)
			var file, log, mark, owner []byte
			l.with(open, func(s mailstore.Store) {
				l.deliver(s)
				file = read(t, database)
				mark = read(t, database+"-mark")
				log = read(t, database+"-wal")
				owner = read(t, filepath.Join(blobs, ".owner.json"))
			})
			must(t, os.WriteFile(database, file, 0o600))
			must(t, os.WriteFile(database+"-mark", mark, 0o600))
			must(t, os.WriteFile(filepath.Join(blobs, ".owner.json"), owner, 0o600))
			must(t, writeLog(l, usedPart(log)))
			l.with(open, func(s mailstore.Store) { l.acceptReportedLoss(s.(*sqlite.Store), safe) })
		}
	}
	return installation{
		open:     open,
		blobs:    func() (blob.Store, error) { return openFolder(blobs) },
		ordinary: ordinaryEmbedded(t, dir),
		copy:     func() { older = read(t, database) },
		mistakes: []func(*ledger){
			func(l *ledger) { swap(l, older) },
			func(l *ledger) { swap(l, emptyDatabase(t)) },
			func(l *ledger) { whileAway(t, dir, func() { l.misuse(open) }) },
			func(l *ledger) { whileAway(t, blobs, func() { l.misuse(open) }) },
			func(l *ledger) { outdatedBlobs(l, blobs, open) },
			func(l *ledger) { // the directory is unmounted under the open store
				l.with(open, func(s mailstore.Store) {
					whileAway(t, dir, func() { _ = l.deliverOne(s, false) }) // an acknowledged one is in the ledger
				})
			},
			crash(func(l *ledger, log []byte) error { // one bit in the first page
				const headers = 32 + 24
				log[headers+4*l.rand.IntN(500)] ^= 1
				return os.WriteFile(database+"-wal", log, 0o600)
			}),
			crash(func(l *ledger, log []byte) error { // several bits anywhere
				for range 3 {
					log[l.rand.IntN(len(log))] ^= 1 << l.rand.IntN(8)
				}
				return os.WriteFile(database+"-wal", log, 0o600)
			}),
			crash(func(l *ledger, log []byte) error {
				return os.WriteFile(database+"-wal", log[:l.rand.IntN(len(log))], 0o600)
			}),
			crash(func(*ledger, []byte) error { return nil }), // the log is lost
		},
	}
}

func onDirectory(t *testing.T) installation {
	dir := t.TempDir()
	blobs := filepath.Join(dir, "blobs")
	disk := new(fillable)
	in := onPostgres(t, func() (blob.Store, error) {
		folder, err := openFolder(blobs)
		return fillableBlobs{folder, disk}, err
	})
	restart := in.ordinary[0]
	in.ordinary = append(in.ordinary,
		func(*ledger) { moveFolder(t, blobs) },
		func(l *ledger) { // the disk fills up, and the machine is rebooted
			l.with(in.open, func(s mailstore.Store) { l.addPurged(s) })
			disk.full.Store(true)
			restart(l)
			l.with(in.open, func(s mailstore.Store) { l.wantFreed(s, in.blobs) })
			disk.full.Store(false)
		},
	)
	in.mistakes = append(in.mistakes,
		func(l *ledger) { whileAway(t, blobs, func() { l.misuse(in.open) }) },
		func(l *ledger) { // the disk is unmounted under the open store, and its mount point was once used
			l.with(in.open, func(s mailstore.Store) {
				whileAway(t, blobs, func() {
					must(t, os.MkdirAll(filepath.Join(blobs, "incoming"), 0o700))
					_ = l.deliverOne(s, true) // an acknowledged one is in the ledger
				})
			})
		},
		func(l *ledger) { // the wrong store.kind
			must(t, os.WriteFile(filepath.Join(dir, "mail.db"), emptyDatabase(t), 0o600))
			ageFiles(t, blobs)
			l.misuse(openEmbedded(t, dir))
		},
	)
	return in
}

func onBucket(t *testing.T) installation {
	testhost.NeedReal(t)
	server, err := s3test.Start()
	must(t, err)
	t.Cleanup(func() { must(t, server.Close()) })
	return onPostgres(t, func() (blob.Store, error) {
		return s3.Open(t.Context(), s3.Options{
			Endpoint: server.Endpoint, Bucket: server.Bucket, Region: "us-east-1", Insecure: true,
			AccessKey: server.AccessKey, SecretKey: server.SecretKey,
		})
	})
}

func onPostgres(t *testing.T, openBlobs func() (blob.Store, error)) installation {
	testhost.NeedReal(t)
	server, err := pgtest.Start("fsync=off")
	must(t, err)
	t.Cleanup(func() { must(t, server.Close()) })
	exec := func(database string, statements ...string) {
		c, err := pgx.Connect(t.Context(), server.URL(database))
		must(t, err)
		defer c.Close(context.Background())
		for _, sql := range statements {
			_, err := c.Exec(t.Context(), sql)
			must(t, err)
		}
	}
	// A database that is made from a template has the same IDs, like a physical clone.
	clone := func(name, template string) {
		exec("postgres", "DROP DATABASE IF EXISTS "+name, "CREATE DATABASE "+name+" TEMPLATE "+template)
	}
	open := func(database string) func() (mailstore.Store, error) {
		return func() (mailstore.Store, error) {
			blobs, err := openBlobs()
			if err != nil {
				return nil, err
			}
			return postgres.Open(t.Context(), postgres.Options{
				URL: server.URL(database), Blobs: blobs, Inline: inline, Connections: 2,
				BodyGrace: time.Microsecond, OrphanAge: time.Nanosecond, NoMaintenance: true,
			})
		}
	}
	misuseCopy := func(l *ledger, template string, statements ...string) {
		clone("wrong", template)
		exec("wrong", statements...)
		l.misuse(open("wrong"))
	}
	const surveyNow = `UPDATE store SET orphans_at = '2000-01-01'`
	yearAgo := hex.EncodeToString(fmt.Appendf(nil, `{"seen":%q}`, time.Now().AddDate(-1, 0, 0).Format(time.RFC3339)))
	clockJump := `UPDATE entries SET value = '\x` + yearAgo + `' WHERE kind = 'clock'`
	clone("mail", "template0")
	return installation{
		open:  open("mail"),
		copy:  func() { clone("older", "mail") },
		blobs: openBlobs,
		ordinary: []func(*ledger){
			func(l *ledger) { // a reboot
				must(t, errors.Join(server.Stop(), server.Run()))
				l.rebooted = true
			},
			func(l *ledger) { // a restore
				exec("mail", `UPDATE store SET life = 'restored'`)
				l.rebooted = true
			},
		},
		mistakes: []func(*ledger){
			func(l *ledger) { misuseCopy(l, "mail", surveyNow) },
			func(l *ledger) { misuseCopy(l, "older", surveyNow) },
			func(l *ledger) { misuseCopy(l, "older", surveyNow, `UPDATE store SET life = 'restored'`) },
			func(l *ledger) { misuseCopy(l, "older", surveyNow, clockJump) },
			func(l *ledger) { misuseCopy(l, "template0") },
		},
	}
}
