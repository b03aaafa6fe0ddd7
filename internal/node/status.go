package node

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/starling-mail/starling/internal/admin/console"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/search/opensearch"
	"github.com/starling-mail/starling/internal/status"
)

// maxStoreWait limits admin.probe_timeout for the status, which other nodes await for
// connections.NodeWait.
const maxStoreWait = 3 * time.Second

// factsWait limits the wait for the facts of other nodes. A silent one must not delay the status or a test.
const factsWait = time.Second

// A statusMonitor has the state for the status of one node.
type statusMonitor struct {
	status.Monitor
	storeQueries singleflight.Group            // so that a store that hangs occupies only one goroutine
	reload       atomic.Pointer[status.Reload] // the last one; nil: none

	successes      successLearner
	lostBroadcasts growingCounter
	peerClocks     peerClocks

	// Certificates and the cluster's keys are also reloaded on their own, whenever their files change.
	certificateError, keysError atomic.Pointer[error]
}

// lastReload returns the outcome of the last reload, with the errors of all its files.
func (m *statusMonitor) lastReload() status.Reload {
	var outcome status.Reload
	if reload := m.reload.Load(); reload != nil {
		outcome = *reload
	}
	var causes []string
	if outcome.Error != "" {
		causes = append(causes, outcome.Error)
	}
	for _, err := range []*error{m.certificateError.Load(), m.keysError.Load()} {
		if err != nil && *err != nil {
			causes = append(causes, (*err).Error())
		}
	}
	outcome.Error = strings.Join(causes, "; ")
	return outcome
}

// summarizeStatus implements admin.Service.Status. This node probes all servers first, since an
// operator who asks may have stopped one a moment ago.
func (s *Server) summarizeStatus(ctx context.Context) (status.Summary, error) {
	done := s.frontends.Admission.Prioritize()
	defer done()
	s.proxy.CheckBackends(true)
	nodes, unanswered, err := s.describeAll(ctx)
	if err != nil {
		return status.Summary{}, err
	}
	return console.Summarize(nodes, unanswered), nil
}

// checkStatus returns the status of this node, after the probes that are due.
func (s *Server) checkStatus() status.Report {
	var probing sync.WaitGroup
	probing.Go(func() { s.proxy.CheckBackends(false) })
	probing.Go(func() { s.learnSuccesses(context.Background()) })
	probing.Go(s.compareClocks)
	stored := s.queryStore()
	probing.Wait()
	return s.status.Update(s.gatherFacts(stored))
}

// followStatus records the history, and the time at which problems begin, until ctx ends.
func (s *Server) followStatus(ctx context.Context) {
	for pause.Sleep(ctx, status.Interval) == nil {
		s.compareClocks()
		s.status.Update(s.gatherFacts(s.queryStore()))
	}
}

// storedFacts are the facts that need the store to answer.
type storedFacts struct {
	errors     map[string]string // see status.StoreFacts
	identities map[string]string // likewise
	disk       status.Disk
	groups     []status.Group
	devices    []status.Failure
	filters    []status.ReportedProblem
	queueError error // of reading the event queue, which clients do not need
}

// queryStore asks the store. It returns in time even if the store hangs.
func (s *Server) queryStore() storedFacts {
	timeout := min(s.config.Load().Admin.ProbeTimeout, maxStoreWait)
	answer := s.status.storeQueries.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		return s.readStore(ctx), nil
	})
	const margin = 500 * time.Millisecond // lets the store's own error come first
	select {
	case result := <-answer:
		return result.Val.(storedFacts)
	case <-time.After(timeout + margin):
		return storedFacts{errors: map[string]string{"": "no answer within " + timeout.String()}}
	}
}

func (s *Server) readStore(ctx context.Context) storedFacts {
	facts := storedFacts{errors: make(map[string]string), disk: diskOf(s.config.Load().Server.DataDir)}
	err := s.store.Ready(ctx)
	if err != nil {
		facts.errors[""] = err.Error()
		return facts
	}

	for _, shard := range missingShards(s.local) {
		facts.errors[shard] = "the shard has accounts, but is not in this node's configuration: " +
			"add it to [[store.shards]], and restart the node"
	}

	// Each database is asked by itself, so that one that hangs does not use up the time of the others.
	sources := s.store.GroupSources()
	groups := make([][]status.Group, len(sources))
	errs := make([]error, len(sources))
	var asking sync.WaitGroup
	for i, source := range sources {
		asking.Go(func() { groups[i], errs[i] = s.groupFacts(ctx, source) })
	}
	asking.Go(func() { facts.identities = s.databaseIdentities(ctx) })
	facts.devices = s.deviceFailures(ctx)
	facts.filters = s.filterProblems(ctx)
	asking.Wait()
	facts.groups = slices.Concat(groups...)
	for i, err := range errs {
		switch {
		case sources[i].Name == routed.UpstreamSource:
			facts.queueError = err
		case err != nil:
			facts.errors[sources[i].Name] = err.Error()
		}
	}
	return facts
}

func (s *Server) groupFacts(ctx context.Context, source mailstore.GroupSource) ([]status.Group, error) {
	groups, err := source.GroupList(ctx)
	if err != nil {
		return nil, err
	}
	lastErrors := make(map[string]string) // by group
	for _, part := range s.runner.Stats() {
		if part.Holding && part.Source == source.Name {
			lastErrors[part.Group] = part.LastError
		}
	}
	return mapped(groups, func(g mailstore.Group) status.Group {
		facts := status.Group{
			Name:    g.Name,
			Webhook: strings.HasPrefix(g.Name, webhookGroup),
			Index:   g.Name == search.GroupName || g.Name == opensearch.GroupName,
			Local:   s.member != nil && source.Name == routed.UpstreamSource,
			Paused:  g.Paused,
			Rebuild: g.Rebuild,
			Dead:    g.Dead,
			Error:   lastErrors[g.Name],
		}
		if !g.Since.IsZero() {
			facts.Lag = max(time.Since(g.Since), 1) // 0 would mean that no event waits
		}
		return facts
	}), nil
}

func (s *Server) deviceFailures(ctx context.Context) []status.Failure {
	if s.push == nil {
		return nil
	}
	return mapped(s.push.Failures(ctx), func(f push.Failure) status.Failure {
		return status.Failure{Subject: f.Kind, User: f.User, Error: f.Reason}
	})
}
