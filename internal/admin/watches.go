package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/events/mailwatch"
)

// A Watch is the state of an account on a backend that is watched without a client.
type Watch = mailwatch.Summary

// ListWatches reports the watches that have begun.
type ListWatches struct{}

func (ListWatches) each(ctx context.Context, s *Service, report func(Watch)) error {
	for entry, err := range s.Store.EachEntry(ctx, mailwatch.Kind) {
		if err != nil {
			return err
		}
		watch, active, err := mailwatch.Summarize(entry.Key, entry.Value)
		if err != nil {
			return err
		}
		if active {
			report(watch)
		}
	}
	return nil
}
