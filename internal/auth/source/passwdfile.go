package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/filewatch"
)

// PasswdFileOptions configure a file with users. All fields must be set, except Log.
type PasswdFileOptions struct {
	Path string
	// Scan parses the file, and passes each user to visit. With an error, it has passed the users of the
	// valid lines.
	Scan   func(r io.Reader, visit func(auth.ListedUser)) error
	Names  *auth.Normalizer
	Hashes Hashes
	Log    zerolog.Logger
}

// A PasswdFile is a Backend for a file with users. It reads the file again after each change.
//
// The present content always decides. A user whose line has a fault cannot log in. If a line has no
// name, or the file has no users, the answer about an unlisted user is an error instead of
// ErrUnknown, so that mail is deferred. Only while the file cannot be read at all, its previous
// version stays.
//
// A million users take about 600 MiB of memory, or 1.1 GiB with two aliases each.
type PasswdFile struct {
	o PasswdFileOptions
	// hasPasswords is set once a version of the file has had a password. It stays, because the line of the
	// last such user may have been deleted.
	hasPasswords atomic.Bool

	mu      sync.Mutex
	file    filewatch.File
	users   map[string]*packedUser // by normalised name and alias; nil before the file was read
	partial bool                   // users may lack some users, since a line could not be read
	changes uint64                 // how often users was replaced after the first time
	fault   error                  // of the last attempt to read the file; nil if there was none
}

var _ Finder = (*PasswdFile)(nil)

// NewPasswdFile returns a PasswdFile. It does not read the file yet.
func NewPasswdFile(o PasswdFileOptions) *PasswdFile {
	return &PasswdFile{o: o, file: filewatch.File{Path: o.Path}}
}

// Verify implements Backend.
func (f *PasswdFile) Verify(ctx context.Context, l Login) (string, error) { return nameOf(ctx, f, l) }

// Lookup implements Backend.
func (f *PasswdFile) Lookup(ctx context.Context, user string) (string, error) {
	return nameOf(ctx, f, Login{User: user})
}

// Find implements Finder. A user whose line has a fault gets mail, but cannot log in.
func (f *PasswdFile) Find(ctx context.Context, l Login) (e Entry, err error) {
	u, err := f.find(l.User)
	if err != nil {
		return Entry{othersHavePasswords: f.hasPasswords.Load()}, err
	}
	e = Entry{Names: []string{u.Name}, Restrictions: u.Restrictions, Place: u.Place}
	e.Disabled = u.Disabled != nil && *u.Disabled
	e.locked = u.Barred
	e.password = digest(u.Secret.Hash, u.Secret.Password)
	e.hasPassword = decidesPassword(u)
	for _, field := range u.Fields {
		e.setField(l.User, field[0], field[1])
	}
	if name, _ := f.o.Names.Normalize(u.Name); name == l.User {
		e.sameName = !slices.ContainsFunc(u.Fields, func(field [2]string) bool { return renames(field[0]) })
	}
	switch {
	case u.Fault != nil && (l.Password != "" || u.Name == ""):
		err = fmt.Errorf("%w: %w", errEntry, u.Fault)
	case u.Fault != nil:
		e.NoLogin, e.fault = true, u.Fault
	case u.Restrictions.AnyPassword && u.Secret != (auth.Secret{}):
		err = fmt.Errorf("%w: the user has a password, although nopassword is set", errEntry)
	case l.Password != "" && (u.Barred || !u.Restrictions.AnyPassword):
		err = f.o.Hashes.matchSecret(ctx, f.o.Hashes.owner(l, e), u.Secret, l.Password)
	}
	return e, err
}

// decidesPassword reports whether the file checks a user's password, and does not leave that to a backend.
func decidesPassword(u auth.ListedUser) bool {
	hasField := u.NullPassword || u.Secret != auth.Secret{}
	return u.Barred || hasField && !u.Restrictions.AnyPassword
}

// Close implements Backend.
func (f *PasswdFile) Close() error { return nil }

// errUnread is for a name that may have been added to a file since the node could last read it.
var errUnread = errors.New("the last version that could be read does not have this name")

func (f *PasswdFile) find(name string) (auth.ListedUser, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.refresh()
	_, unreadable := errors.AsType[*fs.PathError](err)
	u := f.users[name]
	switch {
	case u != nil:
		return u.unpack()
	case f.users == nil, f.partial: // a line that could not be read may be the user's
		return auth.ListedUser{}, err
	case unreadable:
		return auth.ListedUser{}, fmt.Errorf("%w: %w", errUnread, err)
	}
	return auth.ListedUser{}, ErrUnknown
}

// Check reads the file if it has changed, and returns its fault.
func (f *PasswdFile) Check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.refresh()
}

// version reads the file if it has changed, and returns the number of its changes.
func (f *PasswdFile) version() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refresh() // it logs its fault
	return f.changes
}

// refresh reads the file if it has changed since the last time. The caller must hold the lock.
func (f *PasswdFile) refresh() error {
	changed, err := f.file.Changed()
	if err == nil && !changed {
		return f.fault
	}
	index := newUserIndex(f.o.Names)
	if err == nil {
		err = f.read(index.add)
	}
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		f.file.Forget()
		f.setFault(err, f.users != nil)
		return f.fault
	}
	if f.users != nil {
		f.changes++
	}
	if index.hasPasswords {
		f.hasPasswords.Store(true)
	}
	f.users = index.users
	f.partial = err != nil
	f.setFault(errors.Join(err, index.fault()), false)
	return f.fault
}

// setFault records the result of an attempt to read the file, and logs a fault once.
func (f *PasswdFile) setFault(fault error, previousInUse bool) {
	switch {
	case fault == nil:
		f.o.Log.Info().Str("file", f.o.Path).Int("names", len(f.users)).Msg("the file with users was read")
	case f.fault == nil || fault.Error() != f.fault.Error():
		f.o.Log.Error().Err(fault).Str("file", f.o.Path).Bool("previous_version_in_use", previousInUse).
			Msg("the file with users has a fault")
	}
	f.fault = fault
}

// read passes the users of the file to visit. With an error, it has passed those of the valid lines.
func (f *PasswdFile) read(visit func(auth.ListedUser)) error {
	file, err := os.Open(f.o.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	return f.o.Scan(file, visit)
}

// FileFaults returns the results of Check for the passwd-files with a fault, by path.
func (s *Set) FileFaults() map[string]error {
	faults := map[string]error{}
	for _, src := range s.o.Sources {
		file, isFile := src.o.Backend.(*PasswdFile)
		if !isFile {
			continue
		}
		if err := file.Check(); err != nil {
			faults[file.o.Path] = err
		}
	}
	return faults
}
