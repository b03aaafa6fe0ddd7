package admin

import (
	"context"
	"encoding/json"
	"maps"
	"time"
)

// A Watch is the state of an account on a backend that is watched without a client.
type Watch struct {
	User      string                   `json:"user"`
	Error     string                   `json:"error,omitempty"` // empty while the watch works
	Since     time.Time                `json:"since,omitzero"`  // when it began to work or to fail
	LastMail  time.Time                `json:"last_mail,omitzero"`
	LastReset time.Time                `json:"last_reset,omitzero"` // when a mailbox last got another UIDVALIDITY
	Mailboxes map[string]WatchPosition `json:"mailboxes"`
}

// A WatchPosition tells how far a mailbox is reported.
type WatchPosition struct {
	UIDValidity uint32    `json:"uidvalidity"`
	Next        uint32    `json:"next_uid"`
	Unlisted    time.Time `json:"unlisted,omitzero"` // when the watch ended; ListWatches leaves these out
}

// ListWatches reports the watches that have begun.
type ListWatches struct{}

func (ListWatches) each(ctx context.Context, s *Service, report func(Watch)) error {
	for e, err := range s.Store.EachEntry(ctx, "watch") {
		w := Watch{User: e.Key}
		if err == nil {
			err = json.Unmarshal(e.Value, &w)
		}
		if err != nil {
			return err
		}
		var stored struct {
			Patterns map[string]WatchPosition `json:"patterns"`
		}
		_ = json.Unmarshal(e.Value, &stored) // has just been read as a Watch
		ended := func(_ string, p WatchPosition) bool { return !p.Unlisted.IsZero() }
		maps.DeleteFunc(w.Mailboxes, ended)
		maps.DeleteFunc(stored.Patterns, ended)
		if w.Since.IsZero() {
			w.Error = "no look has succeeded yet"
		}
		if len(w.Mailboxes) > 0 || len(stored.Patterns) > 0 {
			report(w)
		}
	}
	return nil
}
