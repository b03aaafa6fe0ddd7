package admin

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A cleaningStore deletes the remains of deleted mail in the background.
type cleaningStore interface {
	Erase(ctx context.Context) (remains []string, err error)
	ResumeCleanup(ctx context.Context) error
}

// Erase removes what is left of purged messages and deleted accounts, and returns a line for each place
// where they remain. It may read the whole store.
type Erase struct{}

func (Erase) do(ctx context.Context, s *Service) ([]string, error) {
	store, ok := s.Store.(cleaningStore)
	if !ok {
		return nil, nil
	}
	return store.Erase(ctx)
}

// ResumeCleanup confirms that no other copy of the database uses the store's large messages. The error
// is of kind InUse if one is seen to do so.
type ResumeCleanup struct{}

func (ResumeCleanup) do(ctx context.Context, s *Service) (None, error) {
	store, ok := s.Store.(cleaningStore)
	if !ok {
		return None{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "resume cleanup", Text: "this node has no store"}
	}
	return None{}, store.ResumeCleanup(ctx)
}
