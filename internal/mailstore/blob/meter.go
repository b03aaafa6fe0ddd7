package blob

import (
	"context"
	"io"
	"sync/atomic"

	"github.com/starling-mail/starling/mailbox"
)

// Stats are the numbers that a Meter has counted since it was created.
type Stats struct {
	Puts, Opens, Deletes    uint64 // successful calls
	WrittenBytes, ReadBytes uint64
	// Errors are failed calls of Put, Open, Delete and ReadAt, also because a blob is missing, but
	// not because the reader given to Put fails.
	Errors  uint64
	Missing uint64 // the part of Errors in which the store has answered that it lacks the blob
}

// A Meter passes all calls to another Store, and counts them.
type Meter struct {
	Store
	puts, opens, deletes, written, read, errors, missing atomic.Uint64
}

// NewMeter returns a Meter that passes all calls to s.
func NewMeter(s Store) *Meter { return &Meter{Store: s} }

// Stats returns the current counts.
func (m *Meter) Stats() Stats {
	missing := m.missing.Load() // first, so that it never exceeds the errors
	return Stats{Puts: m.puts.Load(), Opens: m.opens.Load(), Deletes: m.deletes.Load(),
		WrittenBytes: m.written.Load(), ReadBytes: m.read.Load(), Errors: m.errors.Load(), Missing: missing}
}

func (m *Meter) count(done *atomic.Uint64, err error) {
	if err != nil {
		m.countError(err)
		return
	}
	done.Add(1)
}

func (m *Meter) countError(err error) {
	m.errors.Add(1)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		m.missing.Add(1)
	}
}

// Put implements Store.
func (m *Meter) Put(ctx context.Context, id ID, r io.Reader) (int64, error) {
	src := &watchedReader{Reader: r}
	n, err := m.Store.Put(ctx, id, src)
	if err != nil && src.failed.Load() { // the sender has gone, which is no fault of the store
		return n, err
	}
	m.count(&m.puts, err)
	if err == nil {
		m.written.Add(uint64(n))
	}
	return n, err
}

// A watchedReader notes whether a read has failed.
type watchedReader struct {
	io.Reader
	failed atomic.Bool
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if err != nil && err != io.EOF {
		w.failed.Store(true)
	}
	return n, err
}

// Open implements Store.
func (m *Meter) Open(ctx context.Context, id ID) (Blob, error) {
	b, err := m.Store.Open(ctx, id)
	m.count(&m.opens, err)
	if err != nil {
		return nil, err
	}
	return &meteredBlob{b, m}, nil
}

// ReadRange implements Store. It counts as an Open and a read.
func (m *Meter) ReadRange(ctx context.Context, id ID, p []byte, offset int64) (int, error) {
	n, err := m.Store.ReadRange(ctx, id, p, offset)
	m.count(&m.opens, err)
	m.read.Add(uint64(n))
	return n, err
}

// Delete implements Store.
func (m *Meter) Delete(ctx context.Context, id ID) error {
	err := m.Store.Delete(ctx, id)
	m.count(&m.deletes, err)
	return err
}

type meteredBlob struct {
	Blob
	meter *Meter
}

// ReadAt implements io.ReaderAt.
func (b *meteredBlob) ReadAt(p []byte, off int64) (int, error) {
	n, err := b.Blob.ReadAt(p, off)
	b.meter.read.Add(uint64(n))
	if err != nil && err != io.EOF {
		b.meter.countError(err)
	}
	return n, err
}
