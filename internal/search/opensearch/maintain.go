package opensearch

import (
	"context"
	"fmt"
	"net/http"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

// A Maintainer inspects and builds indexes for an operator. Only one goroutine may use it.
type Maintainer struct {
	*Index
	pace   *search.Pace
	report func(messages int)
	size   float64 // of a document in bytes, on average; 0: not known yet
}

var _ search.Maintenance = (*Maintainer)(nil)

// Maintainer returns a Maintainer that indexes at most rate messages a second; 0: no limit. It
// calls report with the number of messages done since the last call.
func (x *Index) Maintainer(rate int, report func(messages int)) *Maintainer {
	return &Maintainer{Index: x, pace: search.NewPace(rate), report: report}
}

// Status implements search.Maintenance. It describes the index as searches see it. The size is an
// estimate from the average size of a document.
func (m *Maintainer) Status(ctx context.Context, box mailbox.ID) (status search.Status, err error) {
	now, err := m.o.Store.Index(ctx, box)
	if err != nil {
		return status, err
	}
	s, err := m.refreshedState(ctx, box)
	if err != nil {
		return status, err
	}
	status.Waiting, err = search.Waiting(ctx, m.o.Store, box, s.Done, now.UIDNext)
	if err != nil || !s.exists() {
		return status, err
	}
	indexed := s.indexed(box)
	status.Indexed, err = m.count(ctx, box, indexed)
	if err != nil {
		return status, err
	}
	status.Any, err = m.count(ctx, box, all(indexed, withoutText()))
	if err != nil {
		return status, err
	}
	if m.size == 0 {
		if m.size, err = m.averageSize(ctx); err != nil {
			return status, err
		}
	}
	status.Size = int64(m.size * float64(status.Indexed))
	return status, nil
}

// count returns the number of a mailbox's documents that match a query.
func (m *Maintainer) count(ctx context.Context, box mailbox.ID, query object) (int, error) {
	var out struct{ Count int }
	err := m.client.do(ctx, writeTimeout, http.MethodPost, m.path("_count", box), object{"query": query}, &out)
	return out.Count, err
}

// averageSize returns the average size of a document in bytes, without replicas.
func (m *Maintainer) averageSize(ctx context.Context) (float64, error) {
	var out struct {
		All struct {
			Primaries struct {
				Docs  struct{ Count float64 }
				Store struct {
					Size float64 `json:"size_in_bytes"`
				}
			}
		} `json:"_all"`
	}
	err := m.client.do(ctx, writeTimeout, http.MethodGet, "/"+m.name+"/_stats/docs,store", nil, &out)
	p := &out.All.Primaries
	return p.Store.Size / max(1, p.Docs.Count), err
}

// Complete implements search.Maintenance. If some messages cannot be read, it indexes the others,
// and then returns an error.
func (m *Maintainer) Complete(ctx context.Context, box mailbox.ID) error {
	u := m.update(box)
	u.pace, u.report = m.pace, m.report
	if err := u.run(ctx); err != nil {
		return err
	}
	if err := m.refreshed(ctx); err != nil {
		return err
	}
	if u.damage.Count() > 0 {
		return &u.damage
	}
	return nil
}

// refreshed does the same as refresh, but without an error if the index does not exist.
func (m *Maintainer) refreshed(ctx context.Context) error {
	if err := m.refresh(ctx); !refused(err, http.StatusNotFound) {
		return err
	}
	return nil
}

// Rebuild implements search.Maintenance.
func (m *Maintainer) Rebuild(ctx context.Context, box mailbox.ID) error {
	for failed := 0; ; failed++ {
		s, err := m.state(ctx, box)
		if err == nil {
			err = m.begin(ctx, box, &s)
		}
		if err == nil {
			return m.Complete(ctx, box)
		}
		if mailbox.KindOf(err) != mailbox.InUse || failed == conflicts {
			return err
		}
	}
}

// Verify implements search.Maintenance. It does not read the messages, because the engine checks
// its files itself.
func (m *Maintainer) Verify(ctx context.Context, box mailbox.ID) (faults []string, err error) {
	if err := m.refreshed(ctx); err != nil {
		return nil, err
	}
	missing, _, err := m.compare(ctx, box)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		const text = "the index lacks %d messages, for example the message with UID %d"
		faults = append(faults, fmt.Sprintf(text, uidset.Count(missing), missing[0].Start))
	}
	emptied, err := m.countEmptied(ctx, box)
	if emptied > 0 {
		const text = "the index has lost the text of %d messages, as after the engine's _reindex, so each search reads them"
		faults = append(faults, fmt.Sprintf(text, emptied))
	}
	return faults, err
}

// countEmptied returns the number of messages that were indexed with their text, but lack it now.
func (m *Maintainer) countEmptied(ctx context.Context, box mailbox.ID) (int, error) {
	s, err := m.refreshedState(ctx, box)
	if err != nil || !s.exists() {
		return 0, err
	}
	hadText := not(object{"term": object{"any": true}})
	return m.count(ctx, box, all(s.indexed(box), hadText, withoutText()))
}
