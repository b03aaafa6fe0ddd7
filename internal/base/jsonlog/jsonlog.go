// Package jsonlog has files of JSON lines that grow at their end and survive a crash at any moment.
package jsonlog

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/base/filelock"
)

// Open opens and locks a file whose first line is head, and passes each further line to replay. It
// creates a missing file and its directory. With empty, it first removes all lines. The error is
// busy if another process has the file open. If the content is wrong, the error ends with the
// advice.
func Open[Head comparable, Line any](
	path string,
	head Head,
	empty bool,
	busy error,
	advice string,
	replay func(Line) error,
) (_ *filelock.File, err error) {
	f, err := lock(path, busy)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	var whole int64
	if !empty {
		whole, err = readLines(f.File, head, advice, replay)
		if err != nil {
			return nil, err
		}
	}
	if err := f.Truncate(whole); err != nil {
		return nil, err
	}
	if _, err := f.Seek(whole, io.SeekStart); err != nil {
		return nil, err
	}
	if whole == 0 {
		if err := Append(f, head); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// Read is like Open, but neither locks, creates nor changes the file.
func Read[Head comparable, Line any](path string, head Head, advice string, replay func(Line) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = readLines(f, head, advice, replay)
	return err
}

// readLines returns the size of the complete lines. A crash may have cut off the last line.
func readLines[Head comparable, Line any](f *os.File, head Head, advice string, replay func(Line) error) (whole int64, err error) {
	r := bufio.NewReader(f)
	for number := 1; ; number++ {
		text, err := r.ReadBytes('\n')
		if err == io.EOF {
			return whole, nil
		}
		if err != nil {
			return 0, err
		}
		if number == 1 {
			err = checkHead(text, head)
		} else {
			err = replayLine(text, replay)
		}
		if err != nil {
			return 0, fmt.Errorf("%s: line %d: %w: %s", f.Name(), number, err, advice)
		}
		whole += int64(len(text))
	}
}

func checkHead[Head comparable](text []byte, want Head) error {
	var found Head
	if json.Unmarshal(text, &found) != nil || found != want {
		return errors.New("the file belongs to another source or account")
	}
	return nil
}

func replayLine[Line any](text []byte, replay func(Line) error) error {
	var line Line
	if err := json.Unmarshal(text, &line); err != nil {
		return err
	}
	return replay(line)
}

// lock opens and locks the file. If another process has replaced it meanwhile, it opens the new one.
func lock(path string, busy error) (*filelock.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	for {
		f, err := filelock.Open(path, busy)
		if err != nil {
			return nil, err
		}
		opened, err := f.Stat()
		if named, err2 := os.Stat(path); err == nil && err2 == nil && os.SameFile(opened, named) {
			return f, nil
		}
		f.Close()
	}
}

// Append writes one line with a single call of Write.
func Append(w io.Writer, line any) error { return json.NewEncoder(w).Encode(line) }
