package node

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
)

const (
	// scriptsInterval is the time between two checks whether the node has Sieve scripts.
	scriptsInterval = 10 * time.Second
	// lastNoteTimeout limits the delay of a shutdown by the last note.
	lastNoteTimeout = time.Second
)

// noteScripts keeps the store's note on this node's Sieve scripts current, until ctx ends.
func (s *Server) noteScripts(ctx context.Context) {
	if s.config.Load().Store.Kind != config.StorePostgres { // no other node reads the note
		return
	}
	var noted *bool
	update := func(ctx context.Context) {
		has := s.scripts != nil && s.scripts() != nil
		if noted != nil && *noted == has {
			return
		}
		noted = nil // a write that fails may still take effect
		err := s.admin.NoteScripts(ctx, s.displayName(), has)
		if err == nil { // the status reports a store that fails
			noted = &has
		}
	}
	update(ctx)
	for pause.Sleep(ctx, scriptsInterval) == nil {
		update(ctx)
	}
	// The node may have just given up Sieve, and be stopping for good.
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastNoteTimeout)
	defer cancel()
	update(last)
}

// scriptNodes implements admin.Service.ScriptNodes.
func (s *Server) scriptNodes(ctx context.Context) (map[string]bool, error) {
	nodes, _, err := s.describeAll(ctx)
	hasScripts := make(map[string]bool)
	for _, n := range nodes {
		hasScripts[n.Name] = n.Status.Sieve
	}
	return hasScripts, err
}

// onlyThisNode returns admin.Service.ScriptNodes for a command, which reaches no other node. The Service
// calls it only if this machine has no scripts.
func onlyThisNode(c *config.Config) func(context.Context) (map[string]bool, error) {
	return func(context.Context) (map[string]bool, error) {
		name, err := nodeName(c)
		return map[string]bool{name: false}, err
	}
}
