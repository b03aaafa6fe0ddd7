package sqlite

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A sideTable has no mail, but its damage would keep a restore from reading mail.
type sideTable struct {
	name   string
	key    []string // the columns of its primary key
	refill string   // adds the lost rows that follow from other tables
	loss   string   // describes the loss of the other rows, unless a restore needs none of them
}

func sideTables() []sideTable {
	return []sideTable{
		{name: "subscriptions", key: []string{"account", "name"}, loss: "mailboxes may have lost their subscriptions"},
		{name: "hidden", key: []string{"box"}, loss: "messages that were being moved or expunged may be back"},
		{
			name: "names", key: []string{"name"}, loss: "aliases may be missing",
			refill: `INSERT OR IGNORE INTO names SELECT name, name FROM users`,
		},
		{name: "store", key: []string{"one"}},
		{
			name: "goose_db_version", key: []string{"id"},
			refill: `WITH RECURSIVE v(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM v, pragma_user_version WHERE n < user_version)
				INSERT INTO goose_db_version (version_id, is_applied)
				SELECT n, 1 FROM v WHERE n NOT IN (SELECT version_id FROM goose_db_version)`,
		},
	}
}

// A salvager repairs the temporary copy of a database. SQLite cannot drop a damaged table or index,
// so the salvager replaces its root by an empty page, and fills it again.
type salvager struct {
	file      pageFile
	roots     map[int64]byte // the pages to replace, with their new types
	rebuilds  []*damagedTable
	refills   []string // statements
	omissions []string
}

// salvageCopy rebuilds the damaged indexes and side tables of a temporary copy, and the tables of mail
// with a damaged interior page, and describes what they have lost. The other tables stay as they are,
// because readers find their way around a damaged leaf, and name the messages on it.
func salvageCopy(ctx context.Context, path string) (omissions []string, err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	size := pageSizeOf(path)
	s := salvager{
		file:  pageFile{file: file, size: size, pages: info.Size() / int64(size)},
		roots: make(map[int64]byte),
	}
	if err := withDatabase(ctx, path, s.planRebuilds); err != nil {
		return nil, err
	}
	// The list of free pages may be damaged too, and the copy does not need it.
	if _, err := file.WriteAt(make([]byte, 8), freelistField); err != nil {
		return nil, err
	}
	if err := withDatabase(ctx, path, s.examine); err != nil {
		return nil, err
	}
	for root, kind := range s.roots {
		empty := make([]byte, size)
		empty[0] = kind
		binary.BigEndian.PutUint16(empty[5:], uint16(size)) // the offset of its content
		if _, err := file.WriteAt(empty, (root-1)*int64(size)); err != nil {
			return nil, err
		}
	}
	return s.omissions, withDatabase(ctx, path, s.refill)
}

// planRebuilds plans to rebuild the tables of mail that have a damaged interior page.
func (s *salvager) planRebuilds(c *sqlite3.Conn) (err error) {
	if _, err := integer(c, `SELECT count(*) FROM sqlite_schema`); isCorrupt(err) {
		return refuse(mailbox.Corrupt, opRestore, "the schema of the database is damaged, so nothing can be read: use a backup")
	}
	if s.rebuilds, err = tablesToRebuild(c, s.file); err != nil {
		return err
	}
	for _, table := range s.rebuilds {
		if loss := mailTables()[table.name]; loss != "" {
			s.omissions = append(s.omissions, "the table "+table.name+" is damaged: "+loss)
		}
		if err := s.planEmptying(c, `tbl_name = ? AND rootpage > 0`, table.name); err != nil {
			return err
		}
	}
	return nil
}

// refill fills the emptied tables and indexes.
func (s *salvager) refill(c *sqlite3.Conn) error {
	if err := c.Exec(`BEGIN`); err != nil {
		return err
	}
	for _, table := range s.rebuilds {
		if err := table.refill(c, s.file); err != nil {
			return err
		}
	}
	if err := execAll(c, s.refills...); err != nil {
		return err
	}
	return c.Exec(`COMMIT`)
}

// examine plans the repairs, and saves the readable rows of the damaged side tables.
func (s *salvager) examine(c *sqlite3.Conn) error {
	emptied := make(map[string]bool)
	for _, table := range s.rebuilds {
		emptied[table.name] = true
	}
	for _, table := range sideTables() {
		found, err := hasRow(c, `SELECT 1 FROM sqlite_schema WHERE name = ?`, table.name) // the schema may be an earlier one
		if err != nil {
			return err
		}
		if found {
			if emptied[table.name], err = s.examineSideTable(c, table); err != nil {
				return err
			}
		}
	}
	const indexed = `SELECT DISTINCT tbl_name FROM sqlite_schema WHERE type = 'index'`
	tables, err := collect(c, indexed, firstText)
	if err != nil {
		return err
	}
	for _, table := range tables {
		if emptied[table] {
			continue
		}
		if err := s.examineIndexes(c, table); err != nil {
			return err
		}
	}
	return nil
}

func (s *salvager) examineSideTable(c *sqlite3.Conn, table sideTable) (damaged bool, err error) {
	ascending := "SELECT * FROM " + table.name + " ORDER BY " + strings.Join(table.key, ", ")
	descending := "SELECT * FROM " + table.name + " ORDER BY " + strings.Join(table.key, " DESC, ") + " DESC"
	if _, damaged, err = readableRows(c, ascending); !damaged {
		return false, err
	}
	for i, query := range []string{ascending, descending} {
		n, _, err := readableRows(c, query)
		if err != nil {
			return false, err
		}
		saved := fmt.Sprintf("salvaged_%s_%d", table.name, i)
		if err := c.Exec(fmt.Sprintf(`CREATE TABLE %s AS %s LIMIT %d`, saved, query, n)); err != nil {
			return false, err
		}
		s.refills = append(s.refills, `INSERT OR IGNORE INTO `+table.name+` SELECT * FROM `+saved)
	}
	if table.refill != "" {
		s.refills = append(s.refills, table.refill)
	}
	if table.loss != "" {
		s.omissions = append(s.omissions, "the table "+table.name+" is damaged: "+table.loss)
	}
	return true, s.planEmptying(c, `tbl_name = ? AND rootpage > 0`, table.name)
}

// examineIndexes plans to rebuild the indexes of a table if they are damaged, and the table is not.
func (s *salvager) examineIndexes(c *sqlite3.Conn, table string) error {
	verdict, err := collect(c, `PRAGMA integrity_check(`+table+`)`, firstText)
	if err == nil && verdict[0] == "ok" || err != nil && !isCorrupt(err) {
		return err
	}
	// A query for all columns could still use an index that has them all.
	key, err := collect(c, `SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk`, firstText, table)
	if err != nil {
		return err
	}
	query := `SELECT * FROM ` + table + ` NOT INDEXED`
	if len(key) > 0 {
		query += ` ORDER BY ` + strings.Join(key, ", ")
	}
	if _, damaged, err := readableRows(c, query); damaged || err != nil {
		return err
	}
	s.refills = append(s.refills, `REINDEX `+table)
	return s.planEmptying(c, `tbl_name = ? AND type = 'index'`, table)
}

// planEmptying adds the roots of the tables and indexes that a condition on the schema selects.
func (s *salvager) planEmptying(c *sqlite3.Conn, condition, table string) error {
	const query = `SELECT rootpage, type = 'index' OR sql LIKE '%WITHOUT ROWID%' FROM sqlite_schema WHERE `
	return rows(c, query+condition, func(r *sqlite3.Stmt) error {
		s.roots[r.Int(0)] = tableLeaf
		if r.Int(1) != 0 {
			s.roots[r.Int(0)] = indexLeaf
		}
		return nil
	}, table)
}

// readableRows counts the rows that a query yields before its end, or before damage.
func readableRows(c *sqlite3.Conn, query string) (n int, damaged bool, err error) {
	err = rows(c, query, func(*sqlite3.Stmt) error {
		n++
		return nil
	})
	if isCorrupt(err) {
		return n, true, nil
	}
	return n, false, err
}
