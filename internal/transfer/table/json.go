package table

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// readJSON reads an array of objects, or one object after the other. The names of their fields are
// the headings. The number of an object takes the place of a line number.
func (l *List) readJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(b, []byte("\ufeff"))))
	list := bytes.TrimLeft(b, "\ufeff \t\r\n")[0] == '['
	if list {
		if _, err := d.Token(); err != nil {
			return err
		}
	}
	var header []Field
	for n := 1; !list || d.More(); n++ {
		object, err := readObject(d)
		if err == io.EOF && !list {
			break
		}
		if err != nil {
			return fmt.Errorf("user %d of the JSON list: %w", n, err)
		}
		row := Row{Line: n, list: l, fields: make([]Field, len(header))}
		for _, name := range slices.Sorted(maps.Keys(object)) {
			column := slices.Index(header, Field{Text: name})
			if column < 0 {
				column = len(header)
				header = append(header, Field{Text: name})
				row.fields = append(row.fields, Field{})
			}
			if len(header) > maxColumns {
				return fmt.Errorf("user %d of the JSON list: more than %d different fields", n, maxColumns)
			}
			row.fields[column] = Field{Text: cellOf(object[name]), Quoted: true}
		}
		if err := l.addRow(row); err != nil {
			return err
		}
	}
	if !l.tryHeader(header) {
		l.rows = nil
		return nil
	}
	l.findLocked()
	return nil
}

// findLocked finds the column Locked of "imapd user list --json". Without another field for Disabled,
// "locked" means disabled, as in all other lists.
func (l *List) findLocked() {
	i := slices.Index(l.header, Field{Text: "locked"})
	if i != l.at[Disabled] {
		l.at[Locked] = i
	}
}

// readObject reads the next value, which must be an object.
func readObject(d *json.Decoder) (object map[string]any, err error) {
	var text json.RawMessage
	if err := d.Decode(&text); err != nil {
		return nil, err
	}
	if len(text) > maxLineSize {
		return nil, fmt.Errorf("it is longer than %d bytes", maxLineSize)
	}
	values := json.NewDecoder(bytes.NewReader(text))
	values.UseNumber()
	err = values.Decode(&object)
	return object, err
}

// cellOf returns the text of a JSON value. The values of an array are separated by spaces.
func cellOf(v any) string {
	switch v := v.(type) {
	case nil, map[string]any:
		return ""
	case []any:
		texts := make([]string, len(v))
		for i := range v {
			texts[i] = cellOf(v[i])
		}
		return strings.Join(texts, " ")
	}
	return fmt.Sprint(v)
}
