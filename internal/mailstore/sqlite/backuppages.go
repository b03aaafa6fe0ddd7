package sqlite

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"os"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Fields of the first page of a database (https://sqlite.org/fileformat.html, section 1.3).
const (
	journalField     = 18 // two bytes: 1 without a write-ahead log
	changeField      = 24 // SQLite changes this number at each commit
	userVersionField = 60
	applicationField = 68
	validField       = 92 // SQLite changes these two numbers at each commit
)

// SQLite does not use the page with this offset.
const lockOffset = 1 << 30

// syncEvery is the number of bytes after which written data are synced. Otherwise the system writes
// all of them together, and each commit of the store has to wait for that.
const syncEvery = 1 << 20

// A pageCopier makes a database equal to a snapshot of the store, page by page. It leaves out the
// remains of deleted rows.
type pageCopier struct {
	from, to *sqlite3.Conn
	old      *os.File // the file of to
	oldSize  int64    // the size of the newest backup, 0: there is none
	number   int64    // of the new backup
	changes  *changesFile
	cache    int // bytes of changed pages that SQLite keeps before it writes them

	pageSize int64
	size     int64
	written  int64
	hash     *pageHash
	oldHash  *pageHash // of the old database: if it is damaged, the earlier backups are, too
}

// run begins a transaction in the database to. The caller has to commit it.
func (p *pageCopier) run() error {
	if err := p.prepare(); err != nil {
		return err
	}
	old := bufio.NewReaderSize(io.NewSectionReader(p.old, 0, p.oldSize), 1<<20)
	was := make([]byte, p.pageSize)
	p.hash, p.oldHash = newPageHash(), newPageHash()
	readOld := func() error {
		if _, err := io.ReadFull(old, was); err != nil {
			return err
		}
		_, err := p.oldHash.Write(was)
		return err
	}
	use, err := mapPages(p.from, allPages)
	if err != nil {
		return err
	}
	var first, scrubbed []byte
	err = rows(p.from, `SELECT pgno, data FROM sqlite_dbpage`, func(r *sqlite3.Stmt) error {
		scrubbed = append(scrubbed[:0], r.Bytes(1)...)
		n, page := r.Int(0), scrubbed
		use.scrub(n, page)
		if n == 1 {
			first = markBackup(page, p.number)
			page = first
		}
		p.hash.Write(page)
		at := p.size
		p.size += p.pageSize
		if at < p.oldSize {
			if err := readOld(); err != nil {
				return err
			}
			if bytes.Equal(was, page) {
				return nil
			}
			if err := p.changes.page(n, was); err != nil {
				return err
			}
		}
		if n == 1 || at == lockOffset {
			return nil
		}
		return p.write(n, page)
	})
	if err != nil {
		return err
	}
	for at := p.size; at < p.oldSize; at += p.pageSize { // the store became smaller
		if err := readOld(); err != nil {
			return err
		}
		if err := p.changes.page(at/p.pageSize+1, was); err != nil {
			return err
		}
	}
	// The first page comes last: it says where the schema is, which SQLite may read at any time.
	return p.write(1, first)
}

func (p *pageCopier) prepare() (err error) {
	p.pageSize, err = integer(p.from, `PRAGMA page_size`)
	if err == nil && p.oldSize == 0 {
		err = p.to.Exec(fmt.Sprintf(`PRAGMA page_size = %d`, p.pageSize))
	}
	if err != nil {
		return err
	}
	size, err := integer(p.to, `PRAGMA page_size`)
	if err != nil {
		return err
	}
	if size != p.pageSize {
		return refuse(mailbox.AlreadyExists, opBackup,
			"the directory has backups of a store with another page size: choose another directory")
	}
	return execAll(p.to,
		`PRAGMA synchronous = EXTRA`,
		fmt.Sprintf(`PRAGMA cache_size = -%d`, p.cache>>10), // negative: in KiB
		`BEGIN IMMEDIATE`)
}

func (p *pageCopier) write(n int64, page []byte) error {
	if err := p.to.Exec(`INSERT INTO sqlite_dbpage (pgno, data) VALUES (?, ?)`, n, page); err != nil {
		return err
	}
	before := p.written
	p.written += p.pageSize
	if before/syncEvery != p.written/syncEvery {
		return p.to.SyncDatabase()
	}
	return nil
}

// markBackup returns the first page of a store as the first page of a backup. A backup has no
// write-ahead log, so that it can be read on a disk that cannot be written.
func markBackup(page []byte, number int64) []byte {
	page = bytes.Clone(page)
	page[journalField], page[journalField+1] = 1, 1
	binary.BigEndian.PutUint32(page[userVersionField:], uint32(number))
	binary.BigEndian.PutUint32(page[applicationField:], backupID)
	return page
}

// A pageHash computes the hash of a database without the numbers that SQLite changes at each
// commit.
type pageHash struct {
	hash.Hash
	begun bool
}

func newPageHash() *pageHash { return &pageHash{Hash: sha256.New()} }

// Write adds bytes. The first call must have the whole first page.
func (h *pageHash) Write(b []byte) (int, error) {
	if !h.begun {
		h.begun = true
		b = bytes.Clone(b)
		clear(b[changeField : changeField+4])
		clear(b[validField : validField+8])
	}
	return h.Hash.Write(b)
}

func (h *pageHash) sum() string { return hex.EncodeToString(h.Sum(nil)) }
