package table

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/base/textfile"
)

// A List is a list of users as people keep them: CSV, an Excel workbook, JSON, or another text.
type List struct {
	// Lines has the lines of a text file, without line ends.
	Lines []string
	// Unit is the unit of the column Quota: K, M, G, T, B for bytes, or "" if the heading has none.
	Unit string

	header    []Field      // nil: there is none
	delimiter byte         // of a text file
	at        [columns]int // position of each column, or -1
	known     int          // number of columns with a known heading
	begin     int          // index of the first line or row after the header
	rows      []Row        // of a file that is not a text file
	cells     int          // in rows
	above     bool         // a row above the header has several cells
}

// A Row is a row of a List with a header.
type Row struct {
	Line   int // from 1
	Err    error
	fields []Field
	list   *List
}

// maxTitle is the number of rows in which Read looks for the header. The first rows may be the title
// of a spreadsheet.
const maxTitle = 20

// Read reads a list. It does not need a header, see HasHeader.
func Read(r io.Reader) (*List, error) {
	b, err := readAll(r)
	if err != nil {
		return nil, err
	}
	l := &List{}
	switch {
	case isWorkbook(b):
		return l, l.readWorkbook(b)
	case isJSON(b):
		return l, l.readJSON(b)
	}
	l.Lines, err = splitLines(b)
	if err != nil {
		return nil, err
	}
	for i, line := range l.Lines[:min(len(l.Lines), maxTitle)] {
		if Blank(line) {
			continue
		}
		for _, d := range Delimiters {
			if fields, err := Split(line, d); err == nil && l.tryHeader(fields) {
				l.delimiter, l.begin = d, i+1
			}
		}
		if l.header != nil {
			break
		}
	}
	if l.header == nil {
		l.findHeaderAboveAddresses()
	}
	l.above = slices.ContainsFunc(l.Lines[:max(l.begin-1, 0)], func(line string) bool {
		fields, err := Split(line, l.delimiter)
		return !Blank(line) && (err != nil || filled(fields) > 1)
	})
	return l, nil
}

// findHeaderAboveAddresses accepts a first row with only one known heading, as in "Display name,User
// principal name", if that row has no address and the next one has an address below the heading.
func (l *List) findHeaderAboveAddresses() {
	hasText := func(line string) bool { return !Blank(line) }
	first := slices.IndexFunc(l.Lines, hasText)
	if first < 0 || strings.Contains(l.Lines[first], "@") {
		return
	}
	rest := l.Lines[first+1:]
	second := slices.IndexFunc(rest, hasText)
	if second < 0 {
		return
	}
	for _, d := range Delimiters {
		header, headerErr := Split(l.Lines[first], d)
		row, rowErr := Split(rest[second], d)
		if headerErr != nil || rowErr != nil {
			continue
		}
		for i, f := range header[:min(len(header), len(row))] {
			_, _, _, known := columnOf(f.Text)
			if known && strings.Contains(row[i].Text, "@") && l.tryHeaderWith(header, 1) {
				l.delimiter, l.begin = d, first+1
				return
			}
		}
	}
}

func filled(fields []Field) (n int) {
	for _, f := range fields {
		if strings.TrimSpace(f.Text) != "" {
			n++
		}
	}
	return n
}

// HasHeader reports whether the list has a row with headings. This is the first row that has a known
// heading for users and, unless it has only one cell or stands above addresses, another known
// heading.
func (l *List) HasHeader() bool { return l.header != nil }

// FirstRow reports whether no row above the header may be a user.
func (l *List) FirstRow() bool { return !l.above }

// tryHeader uses a row as the header if it has more known headings than the present one.
func (l *List) tryHeader(fields []Field) bool { return l.tryHeaderWith(fields, min(2, len(fields))) }

// tryHeaderWith is tryHeader for a row that needs minKnown known headings.
func (l *List) tryHeaderWith(fields []Field, minKnown int) bool {
	h := List{header: fields}
	var ranks [columns]int
	for c := range h.at {
		h.at[c] = -1
	}
	for i, f := range fields {
		c, rank, unit, ok := columnOf(f.Text)
		if !ok || h.at[c] >= 0 && ranks[c] <= rank {
			continue
		}
		if h.at[c] < 0 {
			h.known++
		}
		h.at[c], ranks[c] = i, rank
		if c == Quota {
			h.Unit = unit
		}
	}
	if !h.Has(Login, Address, Account, Here, There) || h.known < minKnown || h.known <= l.known {
		return false
	}
	l.header = h.header
	l.at = h.at
	l.known = h.known
	l.Unit = h.Unit
	return true
}

// Header returns the headings.
func (l *List) Header() []Field { return l.header }

// HeaderLine returns the number of the line with the headings, from 1.
func (l *List) HeaderLine() int { return l.begin }

// First returns the first of the columns that the header has. It returns false if it has none.
func (l *List) First(list ...Column) (Column, bool) {
	i := slices.IndexFunc(list, func(c Column) bool { return l.Has(c) })
	if i < 0 {
		return 0, false
	}
	return list[i], true
}

// Unused returns the headings of all columns except the given ones and Note, in their order.
func (l *List) Unused(used ...Column) (headings []string) {
	for i, f := range l.header {
		text := strings.TrimSpace(f.Text)
		if c, _, _, known := columnOf(text); known && c == Note {
			continue
		}
		if text != "" && !slices.ContainsFunc(used, func(c Column) bool { return l.at[c] == i }) {
			headings = append(headings, text)
		}
	}
	return headings
}

// Has reports whether the header has one of these columns.
func (l *List) Has(list ...Column) bool {
	return slices.ContainsFunc(list, func(c Column) bool { return l.at[c] >= 0 })
}

// Rows returns the rows after the header that are not empty and no comments.
func (l *List) Rows() iter.Seq[Row] {
	if l.Lines == nil {
		return slices.Values(l.rows)
	}
	return func(yield func(Row) bool) {
		for i := l.begin; i < len(l.Lines); i++ {
			if Blank(l.Lines[i]) {
				continue
			}
			r := Row{Line: i + 1, list: l}
			line := l.Lines[i]
			if len(l.header) == 1 { // no heading shows which delimiter the lines have
				line = strings.TrimRight(line, string(Delimiters[:])+" \r")
			}
			r.fields, r.Err = Split(line, l.delimiter)
			if l.spaced() {
				for i, f := range r.fields {
					if !f.Quoted {
						r.fields[i].Text = strings.TrimPrefix(f.Text, " ")
					}
				}
			}
			if errors.Is(r.Err, ErrUnclosed) { // a cell of a spreadsheet may have several lines
				if fields, end := l.longRow(i); end > i {
					r.fields, r.Err, i = fields, nil, end
				}
			}
			if r.Err == nil && len(r.fields) > len(l.header) {
				const format = "%d columns, but the header has %d: put a text that contains a delimiter in quotes"
				r.Err = fmt.Errorf(format, len(r.fields), len(l.header))
			}
			if !yield(r) {
				return
			}
		}
	}
}

// spaced reports whether a space follows each delimiter of the header. Then it belongs to no password.
func (l *List) spaced() bool {
	unspaced := func(f Field) bool { return !f.Quoted && !strings.HasPrefix(f.Text, " ") }
	return len(l.header) > 1 && !slices.ContainsFunc(l.header[1:], unspaced)
}

// maxRowLines is the largest number of lines of one row.
const maxRowLines = 100

// longRow reads a row whose cells contain line ends. It returns the index of the row's last line,
// or 0 if the row is invalid.
func (l *List) longRow(i int) ([]Field, int) {
	row := l.Lines[i]
	for end := i + 1; end < min(len(l.Lines), i+maxRowLines) && len(row) <= maxLineSize; end++ {
		row += "\n" + l.Lines[end]
		if fields, err := Split(row, l.delimiter); err == nil {
			return fields, end
		}
	}
	return nil, 0
}

// Cell returns the cell in the first of the columns that the list has. If the cell is missing, it is
// empty. The error is for a cell that cannot be read.
func (r Row) Cell(list ...Column) (Field, error) {
	c, ok := r.list.First(list...)
	if !ok || r.list.at[c] >= len(r.fields) {
		return Field{}, nil
	}
	f := r.fields[r.list.at[c]]
	if err := CheckText(f.Text); err != nil {
		return f, err
	}
	if text := strings.TrimSpace(f.Text); !f.Quoted && formulaError().MatchString(text) {
		return Field{}, fmt.Errorf("%s in place of a value: correct the formula in the spreadsheet", text)
	}
	return f, nil
}

// formulaError matches the text of a cell whose formula has failed, in many languages of Excel and
// LibreOffice: #N/A, #NV, #REF!, #¿NOMBRE?.
var formulaError = lazy.Regexp(`^#(NV|N/[A-Z]!?|[¡¿]?[\p{Lu}0-9/]+[!?])$`)

// Limits for a list. The size alone would not bound the memory, since a line or a cell takes more
// than its text.
const (
	maxSize     = 64 << 20 // in bytes
	maxLines    = 4_000_000
	maxLineSize = 1 << 20 // also for an object in JSON

	// For JSON and workbooks, whose rows are all in memory.
	maxRows  = 1_000_000
	maxCells = 5_000_000
)

// addRow adds a row of a file that is not a text file.
func (l *List) addRow(row Row) error {
	l.cells += len(row.fields)
	if len(l.rows) == maxRows || l.cells > maxCells {
		return textfile.LimitErrorf("the list has more than %d rows or %d cells: divide it", maxRows, maxCells)
	}
	l.rows = append(l.rows, row)
	return nil
}

func readAll(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxSize+1))
	if err == nil && len(b) > maxSize {
		err = textfile.LimitErrorf("the list is larger than %d bytes", maxSize)
	}
	return b, err
}

func splitLines(b []byte) ([]string, error) {
	text := textfile.Decode(b)
	if strings.Count(text, "\n") > maxLines {
		return nil, textfile.LimitErrorf("the list has more than %d lines: divide it", maxLines)
	}
	lines := strings.Split(text, "\n")
	if i := slices.IndexFunc(lines, func(line string) bool { return len(line) > maxLineSize }); i >= 0 {
		return nil, textfile.LimitErrorf("line %d is longer than %d bytes", i+1, maxLineSize)
	}
	return lines, nil
}

func isJSON(b []byte) bool {
	b = bytes.TrimLeft(bytes.TrimPrefix(b, []byte("\ufeff")), " \t\r\n")
	return len(b) > 0 && (b[0] == '[' || b[0] == '{')
}

// Password returns the text in the column Password. It is empty if the list has only asterisks in
// its place, as the exports of some servers do.
func (r Row) Password() (string, error) {
	f, err := r.Cell(Password)
	if err != nil || strings.Trim(f.Text, "*•●") == "" {
		return "", err
	}
	return f.Password()
}
