package table

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/xuri/excelize/v2"
)

// Limits for a workbook, which is a ZIP archive: its size when unpacked, and the columns of a row.
const (
	maxUnpacked = 4 * maxSize
	maxColumns  = 200
	// Larger sheets and tables of texts go to temporary files. Parsed, they take many times their size.
	maxSheetInMemory = 8 << 20
)

// isWorkbook reports whether a file is a workbook of a spreadsheet program.
func isWorkbook(b []byte) bool {
	return bytes.HasPrefix(b, []byte("PK\x03\x04")) || bytes.HasPrefix(b, []byte("\xd0\xcf\x11\xe0"))
}

var (
	errOldWorkbook = errors.New("this is a workbook of Excel 97, or one with a password: " +
		`save it as "CSV UTF-8" or as .xlsx without a password`)
	errOpenDocument = errors.New("this is a spreadsheet of LibreOffice: " +
		`save it as "Text CSV" with the character set UTF-8, or as .xlsx`)
	errOtherWorkbook = errors.New(`this is an archive, but not an Excel workbook: save the list as "CSV UTF-8"`)
)

// readWorkbook reads the first sheet that has a header.
func (l *List) readWorkbook(b []byte) error {
	if b[0] != 'P' {
		return errOldWorkbook
	}
	if bytes.Contains(b[:min(len(b), 200)], []byte("application/vnd.oasis.opendocument")) {
		return errOpenDocument
	}
	options := excelize.Options{UnzipSizeLimit: maxUnpacked, UnzipXMLSizeLimit: maxSheetInMemory, RawCellValue: true}
	f, err := excelize.OpenReader(bytes.NewReader(b), options)
	if err != nil {
		return fmt.Errorf("%w (%w)", errOtherWorkbook, err)
	}
	defer f.Close()
	for _, sheet := range f.GetSheetList() {
		if err := l.readSheet(f, sheet); err != nil {
			return fmt.Errorf("sheet %q: %w", sheet, err)
		}
		if l.header != nil {
			return nil
		}
	}
	return nil
}

func (l *List) readSheet(f *excelize.File, sheet string) error {
	rows, err := f.Rows(sheet)
	if err != nil {
		return err
	}
	defer rows.Close()
	l.rows, l.above = nil, false
	for line := 1; rows.Next(); line++ {
		cells, err := rows.Columns()
		if err != nil {
			return err
		}
		if strings.TrimSpace(strings.Join(cells, "")) == "" {
			continue
		}
		row := Row{Line: line, list: l}
		for _, text := range cells[:min(len(cells), maxColumns)] {
			row.fields = append(row.fields, Field{Text: text})
		}
		switch {
		case l.header != nil:
			if err := l.addRow(row); err != nil {
				return err
			}
		case line > maxTitle:
			return nil
		case l.tryHeader(row.fields):
			l.begin = line
		default:
			l.above = l.above || filled(row.fields) > 1
		}
	}
	return rows.Error()
}
