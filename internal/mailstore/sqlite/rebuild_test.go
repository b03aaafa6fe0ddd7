package sqlite

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A largeDatabase is a closed database whose tables of users, mailboxes and mail have interior pages.
type largeDatabase struct {
	dir      string // has the blobs
	content  []byte
	inbox    mailbox.ID
	mail     map[imap.UID][]byte
	interior map[string][]int64 // by table, beginning with the root
}

func newLargeDatabase(t *testing.T) largeDatabase {
	t.Helper()
	s := open(t, Options{NoMaintenance: true, Reserve: -1, Inline: 2000, bundleSize: 8})
	_, inbox := account(t, s, "ada")
	for n := range 100 {
		account(t, s, fmt.Sprintf("user-%d@a-long-domain.example.org", n))
	}
	d := largeDatabase{dir: s.o.Dir, inbox: inbox, mail: make(map[imap.UID][]byte), interior: make(map[string][]int64)}
	for n := range 1200 {
		message := mail(n, 300+n%5*600)
		d.mail[add(t, s, inbox, message, imap.FlagDeleted)] = message
	}
	// The free pages keep their rows, as in earlier versions.
	spoil(t, s, `PRAGMA secure_delete = OFF`)
	_, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 201, Stop: 300}})
	noError(t, err)
	for uid := imap.UID(201); uid <= 300; uid++ {
		delete(d.mail, uid)
	}
	err = s.read(t.Context(), "test", func(c *sqlite3.Conn) error {
		return rows(c, `SELECT name, pageno FROM dbstat WHERE pagetype = 'internal' ORDER BY name, path`, func(r *sqlite3.Stmt) error {
			d.interior[r.Text(0)] = append(d.interior[r.Text(0)], r.Int(1))
			return nil
		})
	})
	noError(t, err)
	d.content = closedDatabase(t, s)
	return d
}

// rescue overwrites pages, and returns how many messages a restore can read. Each must be right.
func (d largeDatabase) rescue(t *testing.T, pages ...int64) (n int, omissions string) {
	t.Helper()
	content := bytes.Clone(d.content)
	for _, page := range pages {
		copy(content[(page-1)*pageSize:], bytes.Repeat([]byte{0xa5}, pageSize))
	}
	noError(t, os.WriteFile(filepath.Join(d.dir, databaseName), content, 0o600))
	s, err := OpenBackupStore(t.Context(), d.dir, time.Time{})
	noError(t, err)
	defer func() { noError(t, s.Close()) }()
	_, err = s.User(t.Context(), "ada")
	noError(t, err)
	var page mailstore.Page
	const fields = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldSaved
	noError(t, s.Page(t.Context(), d.inbox, allUIDs, fields, 2000, &page))
	for _, row := range page.Rows {
		uid := row.UID
		body, err := s.Body(t.Context(), d.inbox, uid)
		if err != nil {
			continue
		}
		got, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
		body.Close()
		if err != nil || !bytes.Equal(got, d.mail[uid]) {
			t.Fatalf("message %d is wrong, or was expunged: %v", uid, err)
		}
		n++
	}
	return n, strings.Join(s.Omissions(), "\n")
}

func TestDamagedInteriorPage(t *testing.T) {
	t.Parallel()
	d := newLargeDatabase(t)
	all := len(d.mail)
	for table, loss := range mailTables() {
		pages := d.interior[table]
		if len(pages) == 0 {
			t.Errorf("the table %s has no interior page", table)
			continue
		}
		for _, page := range slices.Compact([]int64{pages[0], pages[len(pages)-1]}) {
			t.Run(fmt.Sprint(table, page), func(t *testing.T) {
				least := all
				if table == "messages" { // its interior pages have rows
					least -= int(binary.BigEndian.Uint16(d.content[(page-1)*pageSize+3:]))
				}
				n, omissions := d.rescue(t, page)
				if n < least || (omissions == "") != (loss == "") {
					t.Errorf("got %d messages and %q, want %d and %q", n, omissions, least, loss)
				}
			})
		}
	}
	t.Run("two tables", func(t *testing.T) {
		if n, _ := d.rescue(t, d.interior["contents"][0], d.interior["packed"][0]); n != all {
			t.Errorf("got %d of %d messages", n, all)
		}
	})
	t.Run("two tables with the same types", func(t *testing.T) {
		inBlobs := all * 2 / 5
		if n, _ := d.rescue(t, d.interior["feed"][0], d.interior["packed"][0]); n != inBlobs {
			t.Errorf("got %d messages, want %d: none from pages whose table is unknown", n, inBlobs)
		}
	})
	t.Run("intact", func(t *testing.T) {
		if n, omissions := d.rescue(t); n != all || omissions != "" {
			t.Errorf("got %d of %d messages and %q", n, all, omissions)
		}
	})
}

// FuzzTreePage reads every row of a small file. Its pages may lead to each other as overflow pages.
func FuzzTreePage(f *testing.F) {
	const size = 512
	leaf := make([]byte, 2*size)
	copy(leaf[size:], []byte{tableLeaf, 0, 0, 0, 1, 0, 100, 0, 0, 100})
	copy(leaf[size+100:], []byte{6, 7, 4, 0, 1, 15, 0xfe, 'a'})
	f.Add(leaf)
	f.Add(bytes.Repeat([]byte{indexInterior, 0, 0, 0}, size))
	f.Fuzz(func(t *testing.T, content []byte) {
		file := pageFile{file: bytes.NewReader(content), size: size, pages: int64(len(content) / size)}
		for number := int64(1); number <= file.pages; number++ {
			page, err := file.treePage(number)
			if err != nil {
				continue
			}
			for _, cell := range page.cells {
				if _, values, err := file.row(page, cell); err == nil && len(values) == 0 {
					t.Errorf("page %d has a row without values", number)
				}
			}
		}
	})
}
