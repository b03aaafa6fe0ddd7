package sqlite

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A damaged interior page hides all the pages below it, and a damaged root hides the whole table. This
// file finds those pages, so that the salvager can fill the table again.

// mailTables returns the tables that a restore needs, each with the warning for lost rows.
// The warning is empty if the readers name each missing message.
func mailTables() map[string]string {
	return map[string]string{
		"users":     "some users may be missing",
		"accounts":  "some users may be missing",
		"mailboxes": "some mailboxes may be missing",
		"messages":  "some messages may be missing",
		"bundles":   "some messages may be missing",
		"contents":  "",
		"packed":    "",
		"bodies":    "",
	}
}

// A column is a column of a STRICT table.
type column struct {
	name     string
	kind     string // the declared type
	required bool   // every stored row has a value
	rowID    bool
}

// A damagedTable is a table with an unreadable page.
type damagedTable struct {
	name     string
	rowIDs   bool
	columns  []column
	root     treePage // a copy, because the salvager overwrites it
	reached  []int64  // the other pages that SQLite can read
	detached []int64  // and those that it cannot reach
}

// A pageSurvey assigns the pages of a database to its tables.
type pageSurvey struct {
	pageFile
	known   []bool // by page number: the page is free, or a root leads to it
	damaged []*damagedTable
}

// tablesToRebuild returns the tables of mailTables that have detached pages.
func tablesToRebuild(c *sqlite3.Conn, f pageFile) ([]*damagedTable, error) {
	s := pageSurvey{pageFile: f, known: make([]bool, f.pages+1)}
	if err := s.walkTrees(c); err != nil || len(s.damaged) == 0 {
		return nil, err
	}
	// Free pages may have rows that were deleted or changed, and would look like detached ones.
	if complete, err := s.markFreePages(c); err != nil || !complete {
		return nil, err
	}
	for number := int64(1); number <= f.pages; number++ {
		if s.known[number] {
			continue
		}
		if err := s.assign(number); err != nil && !errors.Is(err, errBadPage) {
			return nil, err
		}
	}
	return slices.DeleteFunc(s.damaged, func(t *damagedTable) bool {
		_, needed := mailTables()[t.name]
		return !needed || len(t.detached) == 0
	}), nil
}

// walkTrees visits the pages of all tables and indexes, and notes the damaged tables.
func (s *pageSurvey) walkTrees(c *sqlite3.Conn) error {
	const query = `SELECT name, rootpage, type = 'table', sql NOT LIKE '%WITHOUT ROWID%' FROM sqlite_schema WHERE rootpage > 0
		UNION ALL SELECT 'sqlite_schema', 1, 0, 1`
	return rows(c, query, func(r *sqlite3.Stmt) error {
		root := r.Int(1)
		pages, intact, err := s.walk(root)
		if isTable := r.Int(2) != 0; err != nil || intact || !isTable {
			return err
		}
		t := &damagedTable{name: r.Text(0), rowIDs: r.Int(3) != 0}
		if len(pages) > 0 {
			t.reached = pages[1:]
			if t.root, err = s.treePage(root); err != nil {
				return err
			}
		}
		s.damaged = append(s.damaged, t)
		return t.readColumns(c)
	})
}

// walk returns the readable pages of a tree, beginning with its root.
func (s *pageSurvey) walk(root int64) (pages []int64, intact bool, err error) {
	intact = true
	for queue := []int64{root}; len(queue) > 0; queue = queue[1:] {
		number := queue[0]
		page, err := s.treePage(number)
		if err != nil && !errors.Is(err, errBadPage) {
			return nil, false, err
		}
		if err != nil || s.known[number] {
			intact = false
			continue
		}
		s.known[number] = true
		pages = append(pages, number)
		queue = append(queue, page.children...)
	}
	return pages, intact, nil
}

// markFreePages reports whether the list of free pages has as many as the header of the file says.
func (s *pageSurvey) markFreePages(c *sqlite3.Conn) (complete bool, err error) {
	m, err := mapPages(c, func(number int64) bool { return number <= s.pages })
	if mailbox.KindOf(err) == mailbox.Corrupt {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for number := range m.kept {
		if number <= s.pages {
			s.known[number] = true
		}
	}
	first, err := s.read(1)
	if err != nil {
		return false, err
	}
	return len(m.kept) == int(binary.BigEndian.Uint32(first[freelistField+4:])), nil
}

// assign adds a detached page to the damaged table that its first row fits, unless it fits several.
func (s *pageSurvey) assign(number int64) error {
	page, err := s.treePage(number)
	if err != nil || len(page.cells) == 0 {
		return err
	}
	_, values, err := s.row(page, page.cells[0])
	if err != nil {
		return err
	}
	var fitting []*damagedTable
	for _, t := range s.damaged {
		if t.fits(page, values) {
			fitting = append(fitting, t)
		}
	}
	if len(fitting) == 1 {
		fitting[0].detached = append(fitting[0].detached, number)
	}
	return nil
}

// readColumns reads the columns in the order of their values in a row: the primary key comes first in
// a table WITHOUT ROWID.
func (t *damagedTable) readColumns(c *sqlite3.Conn) (err error) {
	const query = `SELECT name, type, "notnull" AND dflt_value IS NULL, ?2 AND pk > 0 AND type = 'INTEGER'
		FROM pragma_table_info(?1) ORDER BY iif(NOT ?2 AND pk > 0, pk, 1000), cid`
	t.columns, err = collect(c, query, func(r *sqlite3.Stmt) column {
		return column{name: r.Text(0), kind: r.Text(1), required: r.Int(2) != 0, rowID: r.Int(3) != 0}
	}, t.name, t.rowIDs)
	return err
}

// fits reports whether a row could be one of the table. A row lacks the columns that were added later.
func (t *damagedTable) fits(page treePage, values []any) bool {
	if page.hasRowIDs() != t.rowIDs || len(values) > len(t.columns) {
		return false
	}
	for i, c := range t.columns {
		var value any
		if i < len(values) {
			value = values[i]
		}
		if !c.accepts(value) {
			return false
		}
	}
	return true
}

func (c column) accepts(value any) bool {
	switch value.(type) {
	case int64:
		return c.kind == "INTEGER" && !c.rowID
	case string:
		return c.kind == "TEXT"
	case []byte:
		return c.kind == "BLOB"
	}
	return c.rowID || !c.required
}

// refill inserts the rows of all the pages of a table, after it was emptied.
func (t *damagedTable) refill(c *sqlite3.Conn, f pageFile) error {
	// The rows that triggers would change are up to date already.
	restore, err := dropTriggers(c, t.name)
	if err != nil {
		return err
	}
	if err := t.insertRows(c, f, t.root); err != nil {
		return err
	}
	for _, number := range slices.Concat(t.reached, t.detached) {
		page, err := f.treePage(number)
		if err != nil {
			return err
		}
		if err := t.insertRows(c, f, page); err != nil {
			return err
		}
	}
	return execAll(c, restore...)
}

// insertRows inserts the readable rows of a page.
func (t *damagedTable) insertRows(c *sqlite3.Conn, f pageFile, page treePage) error {
	for _, cell := range page.cells {
		rowID, values, err := f.row(page, cell)
		if err != nil && !errors.Is(err, errBadPage) {
			return err
		}
		if err != nil || !t.fits(page, values) {
			continue
		}
		names := make([]string, len(values))
		for i := range values {
			names[i] = `"` + t.columns[i].name + `"`
			if t.columns[i].rowID {
				values[i] = rowID
			}
		}
		parameters := "?" + strings.Repeat(", ?", len(values)-1)
		insert := fmt.Sprintf(`INSERT OR IGNORE INTO %s (%s) VALUES (%s)`, t.name, strings.Join(names, ", "), parameters)
		if err := c.Exec(insert, values...); err != nil {
			return err
		}
	}
	return nil
}

// dropTriggers drops the triggers of a table, and returns the statements that create them again.
func dropTriggers(c *sqlite3.Conn, table string) (create []string, err error) {
	var drop []string
	err = rows(c, `SELECT name, sql FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ?`, func(r *sqlite3.Stmt) error {
		drop = append(drop, `DROP TRIGGER `+r.Text(0))
		create = append(create, r.Text(1))
		return nil
	}, table)
	if err != nil {
		return nil, err
	}
	return create, execAll(c, drop...)
}
