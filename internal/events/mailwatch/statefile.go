package mailwatch

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// A stateFile keeps the state of a Single. Without a path, it keeps it only in memory.
type stateFile struct {
	path  string
	lock  io.Closer
	value []byte
}

// openStateFile locks and reads the state of a user at a server. The file need not exist.
func openStateFile(path, user, server string) (*stateFile, error) {
	if path == "" {
		return &stateFile{}, nil
	}
	// Each save replaces the file, so another one has the lock.
	lock, err := filelock.Open(path+".lock", fmt.Errorf("another imapd watch uses %s", path))
	if err != nil {
		return nil, err
	}
	value, err := readState(path, user, server)
	if err != nil {
		lock.Close()
		return nil, err
	}
	return &stateFile{path: path, lock: lock, value: value}, nil
}

func readState(path, user, server string) ([]byte, error) {
	text, err := textfile.Read(path) // an editor may have added a byte order mark
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	value := []byte(strings.TrimSpace(text))
	s, err := decodeState(value)
	if err != nil || s.Account != "" && s.Account != upstream.AccountID(server, user).String() {
		return nil, fmt.Errorf("%s is damaged, or is not the state of %s at %s", path, user, server)
	}
	return value, nil
}

func (f *stateFile) save(value []byte) error {
	if f.path != "" {
		err := atomicfile.Write(f.path, value, 0o600)
		if err != nil {
			return err
		}
	}
	f.value = value
	return nil
}

func (f *stateFile) close() {
	if f.lock != nil {
		f.lock.Close()
	}
}
