package sharded

import (
	"context"
	"io"
	"iter"
	"sync"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/internal/spool"
	"github.com/starling-mail/starling/mailbox"
)

// drafts holds large incoming messages until their shard is known. They do not survive the process.
// This is safe, because none of them has been acknowledged.
//
// Unlike in other blob stores, Delete ends all reading: a Receiver deletes no blob that it reads.
type drafts struct {
	dir   string
	files sync.Map // of *spool.Spool, by blob.ID
}

// Put implements blob.Store.
func (s *drafts) Put(_ context.Context, id blob.ID, r io.Reader) (int64, error) {
	f := &spool.Spool{Dir: s.dir}
	n, err := io.Copy(f, r)
	if err != nil {
		f.Close()
		return 0, err
	}
	s.files.Store(id, f)
	return n, nil
}

// Open implements blob.Store.
func (s *drafts) Open(_ context.Context, id blob.ID) (blob.Blob, error) {
	if f, ok := s.files.Load(id); ok {
		return opened{f.(*spool.Spool)}, nil
	}
	return nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: "open draft"}
}

// Delete implements blob.Store.
func (s *drafts) Delete(_ context.Context, id blob.ID) error {
	if f, ok := s.files.LoadAndDelete(id); ok {
		return f.(*spool.Spool).Close()
	}
	return nil
}

// List implements blob.Store. It yields nothing, because drafts cannot be forgotten.
func (s *drafts) List(context.Context) iter.Seq2[blob.Info, error] {
	return func(func(blob.Info, error) bool) {}
}

type opened struct{ *spool.Spool }

func (opened) Close() error { return nil }
