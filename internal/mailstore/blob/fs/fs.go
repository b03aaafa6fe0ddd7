// Package fs stores blobs as files named ab/cdef..., in 256 directories. It writes each blob under a
// temporary name, syncs and renames it, then syncs its directory.
package fs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// A Store stores blobs as files in one directory. Only Stores may use this directory.
type Store struct {
	files Files
	node  string // empty if the files are not shared

	mu     sync.Mutex
	shards map[string]bool // directories that are known to be durable
}

const (
	// incoming is the directory of incomplete blobs. Their names end in @ and the name of their node.
	incoming = "incoming"
	// abandoned is the time without a write after which an incomplete blob has no writer any more.
	abandoned = 24 * time.Hour
	opOpen    = "open blob"
)

// Open returns the Store in the given Files, usually OS(folder). It removes incomplete blobs of
// earlier processes, so no other Store may use the directory.
func Open(files Files) (*Store, error) { return OpenShared(files, "") }

// OpenShared is like Open, but several nodes may use the same files. Each node must have a
// different name, which must be a valid file name. It also removes the incomplete blobs of nodes
// that have never returned.
func OpenShared(files Files, node string) (*Store, error) {
	s := &Store{files: files, node: node, shards: make(map[string]bool)}
	if err := s.folder(incoming); err != nil {
		return nil, failure("open blobs", err)
	}
	left, err := files.ReadDir(incoming)
	if err != nil {
		return nil, failure("open blobs", err)
	}
	for _, e := range left {
		if e.IsDir() { // of another program
			continue
		}
		_, writer, _ := strings.Cut(e.Name(), "@")
		if info, err := e.Info(); err != nil || writer != node && time.Since(info.ModTime()) < abandoned {
			continue
		}
		if err := files.Remove(path.Join(incoming, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, failure("open blobs", err)
		}
	}
	if node != "" {
		files.Remove(incoming + "-" + node) // the node's directory in earlier versions, if it is empty
	}
	return s, nil
}

// folder creates a directory durably, unless it is known to exist.
func (s *Store) folder(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shards[name] {
		return nil
	}
	if err := s.files.Mkdir(name); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := s.files.SyncDir("."); err != nil {
		return err
	}
	s.shards[name] = true
	return nil
}

// paths returns the names of a blob's directory and file.
func paths(id blob.ID) (dir, file string) {
	name := id.String()
	return name[:2], path.Join(name[:2], name[2:])
}

// Put implements blob.Store.
func (s *Store) Put(ctx context.Context, id blob.ID, r io.Reader) (n int64, err error) {
	const op = "store blob"
	dir, file := paths(id)
	if err := s.folder(dir); err != nil {
		return 0, failure(op, err)
	}
	tmp := path.Join(incoming, id.String()+"@"+s.node)
	f, err := s.files.Create(tmp)
	if err != nil {
		return 0, failure(op, err)
	}
	w := &writer{ctx: ctx, f: f}
	n, err = io.Copy(w, r)
	if w.err != nil {
		err = failure(op, w.err)
	} else if err == nil {
		err = failure(op, f.Sync())
	}
	if err = cmp.Or(err, failure(op, f.Close())); err == nil {
		err = failure(op, s.publish(tmp, dir, file))
	}
	if err != nil {
		s.files.Remove(tmp) // may be gone already; otherwise the next Open removes it
		return 0, err
	}
	return n, nil
}

// publish renames a synced file to its final name, durably.
func (s *Store) publish(tmp, dir, file string) error {
	if err := s.files.Rename(tmp, file); err != nil {
		return err
	}
	if err := s.files.SyncDir(dir); err != nil {
		s.files.Remove(file)
		return err
	}
	return nil
}

// A writer writes to f, but fails as soon as ctx has ended. It keeps its last error in err, so that
// Put can distinguish errors of the file from errors of the reader.
type writer struct {
	ctx context.Context
	f   File
	err error
}

func (w *writer) Write(b []byte) (n int, err error) {
	if err = w.ctx.Err(); err == nil {
		n, err = w.f.Write(b)
	}
	w.err = err
	return n, err
}

// Open implements blob.Store.
func (s *Store) Open(_ context.Context, id blob.ID) (blob.Blob, error) {
	_, file := paths(id)
	f, err := s.files.Open(file)
	if err != nil {
		return nil, failure(opOpen, err)
	}
	size, err := f.Size()
	if err != nil {
		f.Close()
		return nil, failure(opOpen, err)
	}
	return &opened{File: f, size: size, shared: s.node != ""}, nil
}

type opened struct {
	File
	size   int64
	shared bool
}

func (o *opened) Size() int64 { return o.size }

// ReadAt marks the outage of a file server, and repeats a read after any other error, because callers
// take errors without a Kind for damage.
func (o *opened) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.File.ReadAt(p, off)
	if err != nil && err != io.EOF && !o.isOutage(err) {
		n, err = o.File.ReadAt(p, off)
	}
	if o.isOutage(err) {
		return n, failure("read blob", err)
	}
	return n, err
}

// isOutage reports whether a read has failed because of the file server. EIO is a bad sector on a local
// disk, but a timeout on a soft NFS mount.
func (o *opened) isOutage(err error) bool {
	return disconnected(err) || o.shared && errors.Is(err, syscall.EIO)
}

// disconnected reports whether a network file system has lost its server.
func disconnected(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN, syscall.ECONNABORTED, syscall.EHOSTDOWN, syscall.EHOSTUNREACH:
		return true
	}
	return false
}

// ReadRange implements blob.Store.
func (s *Store) ReadRange(ctx context.Context, id blob.ID, p []byte, offset int64) (int, error) {
	return blob.OpenAndRead(ctx, s, id, p, offset)
}

// Delete implements blob.Store. It does not sync the directory, so after a power loss the blob may
// exist again. The mail store then finds it when it searches for blobs without a message.
func (s *Store) Delete(_ context.Context, id blob.ID) error {
	_, file := paths(id)
	if err := s.files.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return failure("delete blob", err)
	}
	return nil
}

// List implements blob.Store.
func (s *Store) List(ctx context.Context) iter.Seq2[blob.Info, error] {
	const op = "list blobs"
	return func(yield func(blob.Info, error) bool) {
		dirs, err := s.listShards()
		if err != nil {
			yield(blob.Info{}, failure(op, err))
			return
		}
		for _, dir := range dirs {
			entries, err := s.files.ReadDir(dir)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(blob.Info{}, failure(op, err))
				return
			}
			for _, e := range entries {
				id, err := blob.ParseID(dir + e.Name())
				if err != nil {
					continue // not a blob
				}
				fi, err := e.Info()
				if errors.Is(err, fs.ErrNotExist) {
					continue
				}
				if err != nil {
					yield(blob.Info{}, failure(op, err))
					return
				}
				if !yield(blob.Info{ID: id, Size: fi.Size(), Modified: fi.ModTime()}, nil) {
					return
				}
			}
		}
	}
}

// listShards returns the names of the existing directories for blobs.
func (s *Store) listShards() ([]string, error) {
	entries, err := s.files.ReadDir(".")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if len(e.Name()) == 2 && strings.Trim(e.Name(), "0123456789abcdef") == "" {
			names = append(names, e.Name())
		}
	}
	return names, s.checkDistinct(names)
}

// checkDistinct returns an error if links or mounts make one directory of two. Each of its files would
// be listed under a second ID that no message has, and be deleted for that reason.
func (s *Store) checkDistinct(shards []string) error {
	var seen []fs.FileInfo
	for _, name := range shards {
		info, err := statOnDisk(s.files, name)
		isTemporary := mailbox.KindOf(failure(opOpen, err)) == mailbox.Unavailable
		if isTemporary {
			return err
		}
		if err != nil { // Files need not open directories, and ReadDir reports lasting faults
			continue
		}
		for _, other := range seen {
			if os.SameFile(info, other) {
				const text = "the subdirectories %s and %s lead to the same directory: " +
					"replace each such link by a copy with hard links (cp -al)"
				return fmt.Errorf(text, other.Name(), name)
			}
		}
		seen = append(seen, info)
	}
	return nil
}

// failure wraps an error of the file system in a *mailbox.Error of the matching Kind.
func failure(op string, err error) error {
	kind, text := mailbox.Other, ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && op == opOpen: // otherwise a directory is missing, perhaps a whole disk
		kind = mailbox.NonExistent
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		kind, text = mailbox.Unavailable, "the disk is full"
	case errors.Is(err, syscall.EIO), errors.Is(err, syscall.EROFS), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE),
		disconnected(err), errors.Is(err, fs.ErrNotExist), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		kind = mailbox.Unavailable
	}
	return &mailbox.Error{Kind: kind, Op: op, Text: text, Err: fmt.Errorf("blob/fs: %w", err)}
}

// IsRemote implements blob.Store.
func (*Store) IsRemote() bool { return false }

// Replaced implements blob.Store. A Store does not watch its directory.
func (*Store) Replaced() bool { return false }
