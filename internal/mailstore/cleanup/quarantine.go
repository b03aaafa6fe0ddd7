package cleanup

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
)

const (
	// QuarantineTime is how long an orphan is kept after it was found.
	QuarantineTime = 30 * 24 * time.Hour
	// maxQuarantine limits the size of the Record. Further orphans wait for a later survey.
	maxQuarantine = 10_000
	// surveyStep is the number of blobs that a survey looks up at once.
	surveyStep = 200

	// A crash leaves an orphan for each upload in progress. Up to fewOrphans are always plausible,
	// and up to manyOrphans if they are at most orphanPercent of all blobs.
	fewOrphans    = 5
	manyOrphans   = 1000
	orphanPercent = 5
)

// A Survey is the result of comparing all blobs with the database.
type Survey struct {
	Blobs   int
	Orphans []blob.Info
	Markers []blob.ID // of stores in PostgreSQL, see Marker
	// Foreign, if set, selects the orphans that another copy of the database may have written and
	// may still need.
	Foreign func(blob.ID) bool
	// Confirmed means that an operator wants the orphans in quarantine, however many they are.
	Confirmed bool
}

// Survey lists all blobs, and passes those that suspect selects to unknown, which returns the ones
// that the database does not know. It changes nothing.
func (c *Cleaner) Survey(
	ctx context.Context, suspect func(blob.Info) bool, unknown func([]blob.ID) ([]blob.ID, error),
) (s Survey, err error) {
	page := make(map[blob.ID]blob.Info)
	lookUp := func() error {
		var ids []blob.ID
		for id := range page {
			ids = append(ids, id)
		}
		orphans, err := unknown(ids)
		for _, id := range orphans {
			s.Orphans = append(s.Orphans, page[id])
		}
		clear(page)
		return err
	}
	for info, err := range c.blobs.List(ctx) {
		if err != nil {
			return Survey{}, err
		}
		if c.isMarker(ctx, info) {
			s.Markers = append(s.Markers, info.ID)
			continue
		}
		s.Blobs++
		if suspect(info) {
			page[info.ID] = info
		}
		if len(page) == surveyStep {
			if err := lookUp(); err != nil {
				return Survey{}, err
			}
		}
	}
	if len(page) > 0 {
		err = lookUp()
	}
	return s, err
}

// isMarker reports whether a blob is a Marker. If it has that size but cannot be read, it may be one.
func (c *Cleaner) isMarker(ctx context.Context, info blob.Info) bool {
	marker := Marker(info.ID)
	if info.Size != int64(len(marker)) {
		return false
	}
	b, err := c.blobs.Open(ctx, info.ID)
	if err != nil {
		return true
	}
	defer b.Close()
	content, err := io.ReadAll(io.NewSectionReader(b, 0, b.Size()))
	return err != nil || string(content) == marker
}

// Quarantine puts the orphans of a survey in quarantine, and takes out all other blobs. It returns
// the orphans whose time is over; the caller records their end, and later passes them to Delete.
// Blobs in quarantine stay in their place, so a database that needs them can read them.
//
// An unusual number of new orphans suggests a wrong database. Quarantine then changes nothing,
// unless an operator has confirmed it. The Record is nil if the database is not the owner.
func (c *Cleaner) Quarantine(ctx context.Context, h History, s Survey) (r *Record, over []blob.ID, err error) {
	r, err = c.Claim(ctx, h)
	if r == nil {
		return nil, nil, err
	}
	stopped := r.objection(s)
	if stopped == "" && r.Stopped == "" && len(s.Orphans)+len(r.Quarantine) == 0 {
		return r, nil, nil
	}
	r.Stopped = stopped
	if stopped == "" {
		over = c.update(r, s.Orphans)
	} else {
		c.log.Error().Str("reason", stopped).Msg("the cleanup of blobs without a message is stopped")
	}
	if err := c.records.Save(ctx, r); err != nil {
		return nil, nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = stopped
	return r, over, nil
}

// objection returns the reason not to trust a survey, or "".
func (r *Record) objection(s Survey) string {
	embedded := r.Server == ""
	if embedded && len(s.Markers) > 0 {
		return "The directory also has the large messages of a store in PostgreSQL, " + s.Markers[0].String() + "."
	}
	found, foreign := 0, 0
	for _, orphan := range s.Orphans {
		if r.Quarantined(orphan.ID) {
			continue
		}
		found++
		if s.Foreign != nil && s.Foreign(orphan.ID) {
			foreign++
		}
	}
	plausible := found <= fewOrphans || found <= manyOrphans && found*100 <= s.Blobs*orphanPercent
	switch {
	case s.Confirmed:
		return ""
	case !plausible:
		return fmt.Sprintf("The database does not know %d of %d blobs, more than crashes explain.", found, s.Blobs)
	case foreign > 0:
		const text = "The database does not know %d of %d blobs, which were written before a restore, or by another copy of it."
		return fmt.Sprintf(text, foreign, s.Blobs)
	}
	return ""
}

// update makes the orphans the content of r.Quarantine, and returns those whose time is over.
func (c *Cleaner) update(r *Record, orphans []blob.Info) (over []blob.ID) {
	now := time.Now().UTC()
	former := r.Quarantine
	r.Quarantine = make(map[string]time.Time)
	room := maxQuarantine - len(former)
	for _, orphan := range orphans {
		name := orphan.ID.String()
		since, known := former[name]
		delete(former, name)
		switch {
		case known && c.Now(now).Sub(since) >= QuarantineTime:
			over = append(over, orphan.ID)
			r.Quarantine[name] = since // until it is gone
			c.log.Warn().Str("blob", name).Int64("bytes", orphan.Size).Msg("the quarantine of a blob is over: it will be deleted")
		case known:
			r.Quarantine[name] = since
		case room > 0:
			room--
			r.Quarantine[name] = now
			c.log.Warn().Str("blob", name).Int64("bytes", orphan.Size).Time("until", now.Add(QuarantineTime)).
				Msg("a blob without a message is in quarantine")
		}
	}
	for name := range former {
		c.log.Info().Str("blob", name).Msg("a blob has left the quarantine, because it has a message again or is gone")
	}
	return over
}

// Finding describes an orphan for a check. r is the result of Quarantine or Claim.
func Finding(orphan blob.Info, r *Record) mailstore.Finding {
	what := fmt.Sprintf("blob %s of %d bytes has no message", orphan.ID, orphan.Size)
	switch {
	case r == nil:
		return mailstore.Finding{What: what + " in this database, which does not own the blobs"}
	case r.Quarantined(orphan.ID):
		end := r.Quarantine[orphan.ID.String()].Add(QuarantineTime)
		return mailstore.Finding{What: what + "; it is in quarantine until " + end.Format(time.DateOnly), Repaired: true}
	}
	return mailstore.Finding{What: what}
}
