package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/admin/sievescripts"
)

// A scriptPlace tells where a site has its Sieve scripts.
type scriptPlace struct {
	dir   *sievescripts.Dir // on this machine, or nil
	nodes []string          // the other nodes with scripts, if dir is nil
}

func (p scriptPlace) isEmpty() bool { return p.dir == nil && len(p.nodes) == 0 }

// scriptDir returns this machine's directory of Sieve scripts, or nil.
func (s *Service) scriptDir() *sievescripts.Dir {
	if s.Scripts == nil {
		return nil
	}
	return s.Scripts()
}

// NoteScripts records whether a node has Sieve scripts, so that the others know it while the node is down.
func (s *Service) NoteScripts(ctx context.Context, node string, has bool) error {
	value := ""
	if has {
		value = "yes"
	}
	return setEntry(ctx, s.Store, scriptNodeKind, nobody, node, value)
}

// findScripts asks the nodes, and corrects their notes. For nodes that do not answer, the notes count.
func (s *Service) findScripts(ctx context.Context) (scriptPlace, error) {
	dir := s.scriptDir()
	if dir != nil || s.ScriptNodes == nil {
		return scriptPlace{dir: dir}, nil
	}
	notes, err := s.Store.EntriesOf(ctx, scriptNodeKind, nobody)
	if err != nil {
		return scriptPlace{}, err
	}
	hasScripts := make(map[string]bool)
	for _, note := range notes {
		hasScripts[note.Key] = true
	}
	answers, err := s.ScriptNodes(ctx)
	if err != nil {
		return scriptPlace{}, err
	}
	for node, has := range answers {
		if has == hasScripts[node] {
			continue
		}
		if err := s.NoteScripts(ctx, node, has); err != nil {
			return scriptPlace{}, err
		}
		hasScripts[node] = has
	}
	maps.DeleteFunc(hasScripts, func(_ string, has bool) bool { return !has })
	return scriptPlace{nodes: slices.Sorted(maps.Keys(hasScripts))}, nil
}
