// Package blob stores message bodies that are too large for the database. Each blob is written once
// as a whole, then read in ranges until it is deleted. The mail stores record which
// message a blob belongs to.
package blob

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"
)

// An ID identifies one blob. It is random and never reused.
type ID [16]byte

// NewID returns a new ID.
func NewID() (id ID) {
	rand.Read(id[:])
	return id
}

// String returns id as 32 hexadecimal digits.
func (id ID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether id is unset.
func (id ID) IsZero() bool { return id == ID{} }

// ParseID parses the result of String.
func ParseID(s string) (id ID, err error) {
	if len(s) != hex.EncodedLen(len(id)) {
		return id, fmt.Errorf("blob id %q: want %d hexadecimal digits", s, hex.EncodedLen(len(id)))
	}
	_, err = hex.Decode(id[:], []byte(s))
	return id, err
}

// A Store stores blobs. Its methods may be called from any number of goroutines. Errors have a
// mailbox.Kind: NonExistent for a missing blob, Unavailable for a temporary fault such as a full
// disk, otherwise Other.
type Store interface {
	// Put reads r to its end, stores the bytes under id, and returns their number. After success
	// the blob survives a power loss. After an error nothing is stored. Errors of r are returned
	// unchanged.
	Put(ctx context.Context, id ID, r io.Reader) (int64, error)

	// Open opens a blob. The blob stays readable until Close, even if it is deleted meanwhile.
	Open(ctx context.Context, id ID) (Blob, error)

	// ReadRange reads a blob from an offset into p, which is not empty, and returns the number of
	// bytes. They are fewer only if the blob is shorter. Unlike Open, it never reads ahead.
	ReadRange(ctx context.Context, id ID, p []byte, offset int64) (int, error)

	// Delete deletes a blob. A missing blob is no error.
	Delete(ctx context.Context, id ID) error

	// List lists all blobs, in any order, and stops after an error. It may miss blobs that are
	// stored or deleted meanwhile.
	List(ctx context.Context) iter.Seq2[Info, error]

	// IsRemote reports whether each check of a blob takes a request over the network.
	IsRemote() bool

	// Replaced reports whether the store's directory was replaced while it was open, also by a copy.
	Replaced() bool
}

// ErrRefused is wrapped by an error of kind Unavailable if the store answers, but will not send a blob,
// for example because it is archived.
var ErrRefused = errors.New("the object store refuses to send it")

// A Prober is a Store that may list blobs which it refuses to send.
type Prober interface {
	// Probe returns the error of Open, but transfers next to nothing.
	Probe(ctx context.Context, id ID) error
}

// OpenAndRead is ReadRange for a Store whose Open reads nothing.
func OpenAndRead(ctx context.Context, s Store, id ID, p []byte, offset int64) (int, error) {
	b, err := s.Open(ctx, id)
	if err != nil {
		return 0, err
	}
	defer b.Close()
	n, err := b.ReadAt(p, offset)
	if err == io.EOF {
		return n, nil
	}
	return n, err
}

// Copy stores the blob id of the Store from under the ID newID in the Store to, and returns its
// size. If the original cannot be opened or read, the error is a *SourceError.
func Copy(ctx context.Context, to Store, newID ID, from Store, id ID) (int64, error) {
	b, err := from.Open(ctx, id)
	if err != nil {
		return 0, &SourceError{err}
	}
	defer b.Close()
	n, err := to.Put(ctx, newID, source{io.NewSectionReader(b, 0, b.Size())})
	if err == nil && n != b.Size() {
		err = &SourceError{fmt.Errorf("blob %s has %d bytes, but only %d were read", id, b.Size(), n)}
	}
	return n, err
}

// A SourceError is an error of Copy that concerns the original, not the destination.
type SourceError struct{ Err error }

func (e *SourceError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *SourceError) Unwrap() error { return e.Err }

// A source reads the original of a Copy, and marks its errors.
type source struct{ r io.Reader }

func (s source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		return n, &SourceError{err}
	}
	return n, err
}

// A Blob is an open blob. ReadAt may be called concurrently.
type Blob interface {
	io.ReaderAt
	io.Closer
	Size() int64
}

// An Info describes a blob.
type Info struct {
	ID       ID
	Size     int64
	Modified time.Time // time of Put
}
