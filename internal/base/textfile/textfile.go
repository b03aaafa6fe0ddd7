// Package textfile reads text as editors, spreadsheets and shells of all systems save it.
package textfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode converts UTF-16, which Excel and PowerShell write, to UTF-8. It removes the byte-order mark,
// and ends all lines with LF. Text without that mark keeps its bytes.
func Decode(b []byte) string {
	b, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), b) // it replaces invalid characters
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(b))
}

// Repair is Decode for text whose bytes matter. It keeps them all, unless the text has a byte-order
// mark, or only CR as the end of its lines.
func Repair(b []byte) string {
	text := string(b)
	hasMark := strings.HasPrefix(text, "\ufeff") || strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff")
	if hasMark || !strings.Contains(text, "\n") {
		return Decode(b)
	}
	return text
}

// maxSize is the size of the largest file that Read accepts, in bytes.
const maxSize = 64 << 20

// Read returns the decoded text of a file of up to 64 MiB.
func Read(path string) (string, error) { return ReadAtMost(path, maxSize) }

// ErrTooLarge is the cause of the error for a file beyond the limit.
var ErrTooLarge = errors.New("the file is too large")

// ReadAtMost is Read with a limit in bytes. It also holds for a device or pipe that never ends.
func ReadAtMost(path string, limit int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(b)) > limit {
		return "", &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w: the limit is %d bytes", ErrTooLarge, limit)}
	}
	return Decode(b), err
}

// LimitErrorf returns an error with this text that matches ErrTooLarge.
func LimitErrorf(format string, values ...any) error {
	return limitError(fmt.Sprintf(format, values...))
}

type limitError string

func (e limitError) Error() string { return string(e) }
func (limitError) Unwrap() error   { return ErrTooLarge }
