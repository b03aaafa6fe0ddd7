package node

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/status"
)

// A secretChange hands the secrets in a configuration to the part that presents them. Tables that need
// a restart keep their places in the configuration.
type secretChange func(context.Context, *config.Config) secret.Outcome

// secretHolders are the parts of a node that have secrets. The zero value is empty.
type secretHolders struct {
	mu       sync.Mutex
	changes  map[string]secretChange   // by the name of the table
	outcomes map[string]secret.Outcome // of the last reload, likewise
}

// add makes reloads call change. It replaces an earlier one for this table.
func (h *secretHolders) add(table string, change secretChange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changes == nil {
		h.changes = make(map[string]secretChange)
	}
	h.changes[table] = change
}

// namedTable returns the name of a table in a list, for messages.
func namedTable(list, name string) string { return fmt.Sprintf("%s %q", list, name) }

// trialTimeout limits how long the trials of new secrets hold up a reload. They run at the same time.
const trialTimeout = 10 * time.Second

// reloadSecrets applies the secrets of c, which is in effect. Only new ones cause a request.
func (s *Server) reloadSecrets(c *config.Config) {
	h := &s.secrets
	h.mu.Lock()
	changes := make(map[string]secretChange)
	maps.Copy(changes, h.changes)
	h.mu.Unlock()
	for i := range c.Upstreams { // a reload adds and removes these
		u := &c.Upstreams[i]
		if u.Login == config.LoginMaster {
			changes[namedTable("upstream", u.Name)] = func(ctx context.Context, _ *config.Config) secret.Outcome {
				return s.proxy.ChangeMasterPassword(ctx, u)
			}
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), trialTimeout)
	defer cancel()
	tables := slices.Sorted(maps.Keys(changes))
	results := make([]secret.Outcome, len(tables))
	var trials sync.WaitGroup
	for i, table := range tables {
		trials.Go(func() { results[i] = changes[table](ctx, c) })
	}
	trials.Wait()

	outcomes := make(map[string]secret.Outcome)
	for i, table := range tables {
		outcomes[table] = results[i]
		if err := results[i](); err != nil {
			s.log.Warn().Err(err).Str("table", table).Msg("the new secret does not work: the old one stays in use")
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.outcomes = outcomes
}

// secretProblems reports the new secrets that do not work, and the databases that reject the node.
func (s *Server) secretProblems() (list []status.ReportedProblem) {
	s.secrets.mu.Lock()
	outcomes := s.secrets.outcomes
	s.secrets.mu.Unlock()
	for _, table := range slices.Sorted(maps.Keys(outcomes)) {
		if err := outcomes[table](); err != nil {
			list = append(list, status.ReportedProblem{
				Kind:    status.ReloadFailed,
				Subject: "secret of " + table,
				Text:    fmt.Sprintf("The new secret of %s does not work on node %s.", table, s.displayName()),
				Cause:   err.Error(),
				Impact:  "The node keeps the old secret, and tries the new one again when the old one fails. A restart would use the new one.",
				Remedy:  "Change the secret at the server, or correct it in the configuration. Then reload.",
			})
		}
	}
	return append(list, s.rejectionProblems()...)
}

// A rejectingDatabase can reject new connections while the open ones work.
type rejectingDatabase interface {
	Rejection() error
}

func (s *Server) rejectionProblems() (list []status.ReportedProblem) {
	for _, source := range s.local.GroupSources() {
		database, ok := source.Groups.(rejectingDatabase)
		if !ok {
			continue
		}
		if err := database.Rejection(); err != nil {
			list = append(list, status.ReportedProblem{
				Kind:    status.StoreFault,
				Subject: "connections " + source.Name,
				Text:    fmt.Sprintf("PostgreSQL rejects new connections of node %s.", s.displayName()),
				Cause:   err.Error(),
				Impact:  "Mail is unavailable once the open connections have ended.",
				Remedy:  "Correct the password or the certificates of the dsn, and reload.",
			})
		}
	}
	return list
}

func httpHeader(fields []config.WebhookHeader) http.Header {
	header := make(http.Header)
	for _, h := range fields {
		header.Add(h.Name, h.Value)
	}
	return header
}
