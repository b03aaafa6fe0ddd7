package node

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/status"
)

// eventQueueDir returns the directory of the changes on backends that wait for durable groups.
func eventQueueDir(c *config.Config) string {
	return filepath.Join(c.Server.DataDir, "upstream-events")
}

// recordUpstreams returns a Recorder that stores the changes on backends for durable groups, in a
// small database on this node, and the function that publishes these changes. Clients do not need the
// database, so its faults do not prevent the start.
func (n *clusterStage) recordUpstreams(c *config.Config) (*routed.Recorder, mailstore.Publish) {
	open := func() (routed.EventStore, error) {
		return sqlite.Open(context.Background(), sqlite.Options{
			Dir:     eventQueueDir(c),
			Log:     n.log.With().Str("store", "event queue").Logger(), // its messages speak of mail
			Reserve: -1,                                                // the database has no mail
			Readers: 1, ReaderCache: 256, WriterCache: 256,
			FeedRetention: time.Hour, FeedSize: 16 << 20, // only durable groups read this feed
			EraseFeed:      true,
			CheckpointSize: 2 << 20,
			GroupRetention: c.Events.Backlog,
		})
	}
	recorder := routed.NewRecorder(open, n.bus.Publish, n.log)
	if !mayHaveGroups(c, recorder.Groups()) {
		return recorder, n.bus.Publish // saves a transaction for each change
	}
	return recorder, recorder.Publish
}

// eventQueueProblems reports a fault of the event queue, if webhooks or phones need the queue. readErr
// is the error of listing its groups.
func (n *clusterStage) eventQueueProblems(readErr error) []status.ReportedProblem {
	c := n.config.Load()
	isNeeded := len(c.Webhooks) > 0 || c.Push.Enabled()
	if n.recorder == nil || !isNeeded {
		return nil
	}
	err := cmp.Or(n.recorder.Failure(), readErr)
	if err == nil {
		return nil
	}
	dir := eventQueueDir(c)
	return []status.ReportedProblem{{
		Kind:    status.StoreFault,
		Subject: dir,
		Text:    "The event queue in " + dir + " cannot be opened or written.",
		Cause:   err.Error(),
		Impact: "Webhooks and phones do not get the changes on backends. These wait in memory, and are lost if there are " +
			"too many or the node stops. Mail and clients are not affected.",
		Remedy: "Free some space, or repair the disk: the node recovers automatically. " +
			"If the queue is damaged, move its directory away and restart the node.",
	}}
}

// mayHaveGroups reports whether a durable group may need the changes on backends. The group of an
// earlier configuration counts too, since its webhook may return.
func mayHaveGroups(c *config.Config, events mailstore.Groups) bool {
	if len(c.Webhooks) > 0 || c.Push.Enabled() || c.Store.Kind != config.StoreNone {
		return true
	}
	earlier, err := events.GroupList(context.Background())
	return err != nil || len(earlier) > 0
}

// unsentEvents returns the number of changes on backends that webhooks have not got yet: those that
// wait, and the dead letters. No other node has them.
func (s *Server) unsentEvents(ctx context.Context) (waiting, dead int64, err error) {
	webhooks := s.config.Load().Webhooks
	if s.recorder == nil || len(webhooks) == 0 {
		return 0, 0, nil
	}
	groups, err := s.recorder.Groups().GroupList(ctx)
	err = cmp.Or(err, s.recorder.Failure()) // events in memory are in no backlog
	if err != nil {
		return 0, 0, err
	}
	for _, g := range groups {
		isGroup := func(w config.Webhook) bool { return webhookGroup+w.Name == g.Name }
		if slices.ContainsFunc(webhooks, isGroup) {
			waiting += g.Behind
			dead += g.Dead
		}
	}
	return waiting, dead, nil
}

// logUnsentEvents warns at the node's stop.
func (s *Server) logUnsentEvents(ctx context.Context) {
	count, _, _ := s.unsentEvents(ctx) // the durable groups log errors of this database
	if count > 0 {
		s.log.Warn().Int64("events", count).Msg("webhooks get the remaining events when this node starts again with its data_dir")
	}
}
