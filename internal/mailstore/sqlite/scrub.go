package sqlite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Even with secure_delete, SQLite leaves copies of the rows that it moves between pages. Earlier
// versions, and a store on a full disk, leave whole pages. VACUUM would remove all of them, but needs
// twice the space, and stops all writers. So this file overwrites the unused parts of pages in place
// (https://sqlite.org/fileformat.html, sections 1.5 and 1.6).

// freelistField is the field of the first page with the number of the first trunk of the freelist.
const freelistField = 32

// The types of the pages of B-trees, in their first byte.
const (
	indexInterior = 2
	tableInterior = 5
	indexLeaf     = 10
	tableLeaf     = 13
)

// scrubStep is the number of pages that one transaction overwrites. They fit the log on a full disk.
const scrubStep = 64

// A pageMap tells the free pages of one state of a database from the others.
type pageMap struct {
	pages int64
	// kept has the number of bytes in use for each free page: none for a leaf of the freelist, and the
	// list of its leaves for a trunk.
	kept map[int64]int
}

// readPage returns a copy of a page.
func readPage(c *sqlite3.Conn, number int64) (page []byte, err error) {
	found, err := row(c, `SELECT data FROM sqlite_dbpage WHERE pgno = ?`, func(r *sqlite3.Stmt) { page = bytes.Clone(r.Bytes(0)) }, number)
	if err == nil && !found {
		err = refuse(mailbox.Corrupt, opErase, "a page of the database is missing")
	}
	return page, err
}

// mapPages reads the freelist. The result is valid only for the pages that wanted selects.
func mapPages(c *sqlite3.Conn, wanted func(number int64) bool) (m pageMap, err error) {
	m.kept = make(map[int64]int)
	if m.pages, err = integer(c, `PRAGMA page_count`); err != nil {
		return m, err
	}
	first, err := readPage(c, 1)
	if err != nil {
		return m, err
	}
	trunk := int64(binary.BigEndian.Uint32(first[freelistField:]))
	for trunks := int64(0); trunk != 0; trunks++ {
		page, err := readPage(c, trunk)
		if err != nil {
			return m, err
		}
		end := 8 + 4*int(binary.BigEndian.Uint32(page[4:]))
		if end > len(page) || trunks > m.pages {
			return m, refuse(mailbox.Corrupt, opErase, "the list of free pages is damaged")
		}
		m.kept[trunk] = end
		for entry := range slices.Chunk(page[8:end], 4) {
			if leaf := int64(binary.BigEndian.Uint32(entry)); wanted(leaf) {
				m.kept[leaf] = 0
			}
		}
		trunk = int64(binary.BigEndian.Uint32(page))
	}
	return m, nil
}

func allPages(int64) bool { return true }

// scrub overwrites the unused parts of a page with zeros. The database must be intact.
func (m pageMap) scrub(number int64, page []byte) {
	if kept, free := m.kept[number]; free {
		clear(page[kept:])
		return
	}
	// An overflow page begins with the number of the next one, which may look like a type.
	if number == 1 || int64(binary.BigEndian.Uint32(page)) <= m.pages {
		return
	}
	header := 0
	switch page[0] {
	case indexLeaf, tableLeaf:
		header = 8
	case indexInterior, tableInterior:
		header = 12
	default:
		return
	}
	field := func(offset int) int { return int(binary.BigEndian.Uint16(page[offset:])) }
	pointersEnd, content := header+2*field(3), field(5)
	if pointersEnd <= content && content <= len(page) {
		clear(page[pointersEnd:content])
	}
	// Each free block begins with the offset of the next one, which is higher, and with its own size.
	for block, previous := field(1), 0; previous < block && block+4 <= len(page); block, previous = field(block), block {
		if end := block + field(block+2); block+4 <= end && end <= len(page) {
			clear(page[block+4 : end])
		}
	}
}

// scrubDatabase overwrites the unused parts of all pages. The error is of kind Corrupt if the database
// is damaged: then a part that seems unused may have mail.
func (s *Store) scrubDatabase(ctx context.Context) error {
	dirty, err := s.dirtyPages(ctx)
	if err != nil {
		return err
	}
	for step := range slices.Chunk(dirty, scrubStep) {
		s.wal.pace(scrubStep)
		if err := s.write(ctx, opErase, func(t *tx) error { return t.scrubPages(step) }); err != nil {
			return err
		}
	}
	return nil
}

// dirtyPages returns the sorted numbers of the pages whose unused parts are not empty.
func (s *Store) dirtyPages(ctx context.Context) (dirty []int64, err error) {
	release := s.wal.pin()
	defer func() { s.wal.report(release()) }()
	c, err := s.connect(s.o.ReaderCache)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	defer context.AfterFunc(ctx, c.Interrupt)()
	if err := c.Exec(`BEGIN`); err != nil {
		return nil, err
	}
	verdict, err := collect(c, `PRAGMA quick_check(1)`, firstText)
	if err != nil {
		return nil, err
	}
	if verdict[0] != "ok" {
		return nil, refuse(mailbox.Corrupt, opErase, verdict[0])
	}
	m, err := mapPages(c, allPages)
	if err != nil {
		return nil, err
	}
	var clean []byte
	err = rows(c, `SELECT pgno, data FROM sqlite_dbpage`, func(r *sqlite3.Stmt) error {
		number, page := r.Int(0), r.Bytes(1)
		clean = append(clean[:0], page...)
		m.scrub(number, clean)
		if !bytes.Equal(clean, page) {
			dirty = append(dirty, number)
		}
		return nil
	})
	return dirty, err
}

// scrubPages overwrites the unused parts of pages, whose numbers are sorted. Their use may have
// changed since dirtyPages.
func (t *tx) scrubPages(numbers []int64) error {
	m, err := mapPages(t.c, func(number int64) bool {
		_, found := slices.BinarySearch(numbers, number)
		return found
	})
	if err != nil {
		return err
	}
	for _, number := range numbers {
		page, err := readPage(t.c, number)
		if err != nil {
			return err
		}
		m.scrub(number, page)
		t.Exec(`UPDATE sqlite_dbpage SET data = ? WHERE pgno = ?`, page, number)
	}
	return nil
}
