package node

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// recordUpstreams returns a Recorder that stores the changes on backends for durable groups, in a
// small database on this node, and the function that publishes these changes. If the database cannot be
// opened, it logs the error and returns no Recorder: clients do not need the database.
func (n *clusterStage) recordUpstreams(c *config.Config) (*routed.Recorder, mailstore.Publish) {
	s, err := sqlite.Open(context.Background(), sqlite.Options{
		Dir:     filepath.Join(c.Server.DataDir, "upstream-events"),
		Log:     n.log,
		Reserve: -1, // the database has no mail
		Readers: 1, ReaderCache: 256, WriterCache: 256,
		FeedRetention: time.Hour, FeedSize: 16 << 20, // only durable groups read this feed
		CheckpointSize: 2 << 20,
		GroupRetention: c.Events.Backlog,
	})
	if err != nil {
		n.log.Error().Err(err).Msg("durable groups do not get the changes on backends until the next start")
		return nil, n.bus.Publish
	}
	recorder := routed.NewRecorder(s, n.bus.Publish, n.log)
	if !mayHaveGroups(c, s) {
		return recorder, n.bus.Publish // saves a transaction for each change
	}
	return recorder, recorder.Publish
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
	for _, source := range s.store.GroupSources() {
		if source.Name != routed.UpstreamSource {
			continue
		}
		groups, err := source.GroupList(ctx)
		if err != nil {
			return 0, 0, err
		}
		for _, g := range groups {
			isGroup := func(w config.Webhook) bool { return webhookGroup+w.Name == g.Name }
			if slices.ContainsFunc(s.config.Load().Webhooks, isGroup) {
				waiting += g.Behind
				dead += g.Dead
			}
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

// upstreamNames gives webhooks the names of users on backends, and saves the names in a file. An
// event has only the ID of its account. Without the file, events after a restart would lack the
// user's name until the next login. Webhooks for selected users would not get such events.
type upstreamNames struct {
	names *webhook.Names
	file  *os.File // nil: names are not saved
	log   zerolog.Logger
}

// A userName is one line of the file, as JSON. Later lines for an account replace earlier ones.
type userName struct {
	Account string `json:"account"`
	Name    string `json:"name"`
}

// openUpstreamNames adds the users that its file lists to names.
func openUpstreamNames(c *config.Config, names *webhook.Names, log zerolog.Logger) *upstreamNames {
	u := &upstreamNames{names: names, log: log}
	file, err := os.OpenFile(filepath.Join(c.Server.DataDir, "upstream-events", "users"), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		log.Warn().Err(err).Msg("cannot save the names of users on backends: after a restart, webhooks lack them until the next login")
		return u
	}
	u.file = file
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var line userName
		_ = json.Unmarshal(lines.Bytes(), &line) // a line that is empty, or was cut off by a crash, has no account
		if id, err := mailbox.ParseAccountID(line.Account); err == nil {
			names.SetUser(id, line.Name)
		}
	}
	if err := lines.Err(); err != nil {
		log.Warn().Err(err).Str("file", file.Name()).Msg("cannot read the names of users on backends")
	}
	return u
}

// set records the name of a user who has logged in.
func (u *upstreamNames) set(id mailbox.AccountID, name string) {
	if u == nil || !u.names.SetUser(id, name) || u.file == nil {
		return
	}
	line, _ := json.Marshal(userName{id.String(), name})  // strings cause no error
	_, err := u.file.Write(append([]byte("\n"), line...)) // the first "\n" ends a line that a crash may have cut off
	if err != nil && !errors.Is(err, os.ErrClosed) {
		u.log.Warn().Err(err).Msg("cannot save the name of a user on a backend")
	}
}

func (u *upstreamNames) close() {
	if u != nil && u.file != nil {
		_ = u.file.Close() // set has checked each write
	}
}
