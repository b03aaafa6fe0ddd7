package node

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/health"
)

// A node that cannot use a backend is not ready if another node can. The director decides that for the
// servers of pools, which it probes all the time. Other backends are probed when the node's state is
// requested, and nodes ask each other only while one of them has failures.

const (
	// isolationLife is how long the result of a comparison with the other nodes is used.
	isolationLife = 2 * time.Second
	// isolationTimeout leaves the other nodes time for their probes.
	isolationTimeout = 5 * time.Second
)

// An isolation has the result of the last comparison. The zero value is ready.
type isolation struct {
	mu        sync.Mutex
	upstreams []string // that this node cannot use, while a node that can replace it can
	at        time.Time
	comparing bool
}

// A backendUse is the reply to nodemsg.Backends, as JSON.
type backendUse struct {
	// Usable and Unusable have the names of the upstreams with a single server. Both are empty if the
	// node takes no clients.
	Usable   []string `json:"usable,omitempty"`
	Unusable []string `json:"unusable,omitempty"`
}

// replaces reports whether a node can use more than this one: all that this one can, and another
// upstream. So the nodes that can use most always stay ready.
func (other backendUse) replaces(own backendUse) bool {
	canUse := func(name string) bool { return slices.Contains(other.Usable, name) }
	cannotUse := func(name string) bool { return !canUse(name) }
	return !slices.ContainsFunc(own.Usable, cannotUse) && slices.ContainsFunc(own.Unusable, canUse)
}

// backendState returns the reason why load balancers should choose another node, or "". It does not wait.
func (s *Server) backendState() string {
	if s.member == nil || s.upstreams == nil {
		return ""
	}
	failing := len(s.backendUse().Unusable) > 0
	i := &s.isolation
	i.mu.Lock()
	defer i.mu.Unlock()
	if !failing {
		i.upstreams = nil
	}
	if !i.comparing && time.Since(i.at) >= isolationLife {
		i.comparing = true
		go s.compareBackends()
	}
	if len(i.upstreams) == 0 {
		return ""
	}
	return "other nodes can use the [[upstream]] " + strings.Join(i.upstreams, ", ") + ", but this one cannot"
}

// backendUse judges the upstreams by the traffic and the probes so far.
func (s *Server) backendUse() (use backendUse) {
	statuses := s.serviceStatuses()
	fails := func(status health.Status) bool {
		// Connections that hang beside working sessions look like a full server.
		needed := status.Service == health.IMAP || status.Service == health.Commands
		return needed && status.State >= health.Full && !status.Advisory
	}
	for _, u := range s.config.Load().Upstreams {
		if !hasOneServer(&u) {
			continue
		}
		server := s.proxy.Health().Server(u.Name, u.HostPort())
		symptoms := server.Symptoms()
		// One account may lack the right to be opened by the master user.
		masterRefused := len(server.HaveWorked(symptoms.MasterRefused.Accounts)) > 1
		list := statuses[serverID(u.Name, u.HostPort())]
		switch {
		case symptoms.Loops || masterRefused || slices.ContainsFunc(list, fails):
			use.Unusable = append(use.Unusable, u.Name)
		case !slices.ContainsFunc(list, isAboutIMAP):
			use.Usable = append(use.Usable, u.Name)
		}
	}
	return use
}

func isAboutIMAP(status health.Status) bool { return status.Service == health.IMAP && !status.Advisory }

// compareBackends renews the isolation. Its probes find a failure, and its end, on a node without clients.
func (s *Server) compareBackends() {
	s.proxy.CheckBackends(false)
	own := s.backendUse()
	replaceable := len(own.Unusable) > 0 && s.hasReplacement(own)

	i := &s.isolation
	i.mu.Lock()
	defer i.mu.Unlock()
	i.upstreams = nil
	if replaceable {
		i.upstreams = own.Unusable
	}
	i.at = time.Now()
	i.comparing = false
}

// hasReplacement reports whether another node replaces this one.
func (s *Server) hasReplacement(own backendUse) bool {
	ctx, cancel := context.WithTimeout(context.Background(), isolationTimeout)
	defer cancel()
	peers := s.member.Peers()
	answers := nodemsg.AskAll(peers.Others(), func(node string) bool {
		var other backendUse
		reply, err := peers.Ask(ctx, node, []byte{nodemsg.Backends})
		if err != nil || json.Unmarshal(reply, &other) != nil || !other.replaces(own) {
			return false
		}
		cancel() // one replacement is enough
		return true
	})
	return slices.Contains(answers, true)
}

// answerBackends answers nodemsg.Backends.
func (s *Server) answerBackends() ([]byte, error) {
	var use backendUse
	if s.upstreams != nil && !s.config.Load().Cluster.Witness && s.state() == "" {
		s.proxy.CheckBackends(false)
		use = s.backendUse()
	}
	return json.Marshal(use)
}
