package postgres

import (
	"fmt"
	"strings"
)

// Limits of one statement of joinRows: the number of rows, and the bytes in them.
const (
	joinedRows  = 1000
	joinedBytes = 8 << 20
)

// rows are the only argument of a statement that has not passed through joinRows yet.
type rows [][]any

// rowStmt returns a statement for one row of values. In sql, @rows stands for a table of such rows,
// and @keys for an array of their first values. The statement must pass through joinRows.
func rowStmt(sql string, values ...any) stmt { return stmt{SQL: sql, Args: []any{&rows{values}}} }

func rowsOf(st stmt) (r *rows) {
	if len(st.Args) == 1 {
		r, _ = st.Args[0].(*rows)
	}
	return r
}

// joinRows makes one statement of the results of rowStmt that have the same text. A row may so move
// before rows with another text, but never before another kind of statement.
func joinRows(list []stmt) (out []stmt) {
	open := make(map[string]*rows) // the statements in out that can take further rows, by their text
	bytes := 0                     // in these statements
	for _, st := range list {
		r := rowsOf(st)
		if r == nil || bytes > joinedBytes {
			clear(open)
			bytes = 0
		}
		if r == nil {
			out = append(out, st)
			continue
		}
		bytes += r.bytes()
		joined := open[st.SQL]
		if joined != nil && len(*joined) < joinedRows {
			*joined = append(*joined, *r...)
			continue
		}
		out = append(out, st)
		open[st.SQL] = r
	}
	for i, st := range out {
		if r := rowsOf(st); r != nil {
			out[i].SQL, out[i].Args = r.bind(st.SQL)
		}
	}
	return out
}

// bytes returns the size of all values of the type []byte. Other values are small.
func (r rows) bytes() (n int) {
	for _, row := range r {
		for _, value := range row {
			b, _ := value.([]byte)
			n += len(b)
		}
	}
	return n
}

// bind returns the text and the arguments of a statement for the rows: an array for each column. A
// single row gets plain values, which cost the database much less.
func (r rows) bind(sql string) (string, []any) {
	params, columns := make([]string, len(r[0])), make([]any, len(r[0]))
	for i, v := range r[0] {
		kind := "bigint"
		switch v.(type) {
		case string:
			kind = "text"
		case []byte:
			kind = "bytea"
		}
		column := make([]any, len(r))
		for n := range r {
			column[n] = r[n][i]
		}
		params[i], columns[i] = fmt.Sprint("$", i+1, "::", kind), column
	}
	table, keys := "unnest("+strings.Join(params, "[], ")+"[])", "$1"
	if len(r) == 1 {
		table, keys, columns = "(VALUES ("+strings.Join(params, ", ")+"))", "ARRAY[$1]", r[0]
	}
	return strings.ReplaceAll(strings.ReplaceAll(sql, "@rows", table), "@keys", keys), columns
}
