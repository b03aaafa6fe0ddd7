package sharded

import (
	"context"
	"io"
	"iter"
	"sync"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/mailbox"
)

// drafts holds large incoming messages until their shard is known. They do not survive the process.
// This is safe, because none of them has been acknowledged.
//
// Unlike in other blob stores, Delete ends all reading: a Receiver deletes no blob that it reads.
type drafts struct {
	dir string

	mu    sync.Mutex
	files map[blob.ID]*spool.Spool
}

func newDrafts(dir string) *drafts {
	return &drafts{dir: dir, files: make(map[blob.ID]*spool.Spool)}
}

// Put implements blob.Store.
func (s *drafts) Put(_ context.Context, id blob.ID, r io.Reader) (int64, error) {
	f := &spool.Spool{Dir: s.dir}
	n, err := io.Copy(f, r)
	if err != nil {
		f.Close()
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[id] = f
	return n, nil
}

// Open implements blob.Store.
func (s *drafts) Open(_ context.Context, id blob.ID) (blob.Blob, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.files[id]
	if f == nil {
		return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: "open draft"}
	}
	return opened{f}, nil
}

// ReadRange implements blob.Store.
func (s *drafts) ReadRange(ctx context.Context, id blob.ID, p []byte, offset int64) (int, error) {
	return blob.OpenAndRead(ctx, s, id, p, offset)
}

// Delete implements blob.Store.
func (s *drafts) Delete(_ context.Context, id blob.ID) error {
	s.mu.Lock()
	f := s.files[id]
	delete(s.files, id)
	s.mu.Unlock()
	if f == nil {
		return nil
	}
	return f.Close()
}

// List implements blob.Store. It yields nothing, because drafts cannot be forgotten.
func (s *drafts) List(context.Context) iter.Seq2[blob.Info, error] {
	return func(func(blob.Info, error) bool) {}
}

// An opened is a draft that stays open until Delete.
type opened struct{ *spool.Spool }

func (opened) Close() error { return nil }

func (*drafts) IsRemote() bool { return false }
func (*drafts) Replaced() bool { return false }
