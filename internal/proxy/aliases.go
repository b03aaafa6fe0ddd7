package proxy

import (
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/base/lru"
)

// These limit seenAliases.
const (
	maxAliasesOfUser    = 20
	maxUsersWithAliases = 20_000
)

// seenAliases has names that have lately led to the accounts of migrated users. A lookup cannot list its
// aliases, so only these can be checked before a record is dropped.
type seenAliases struct {
	mu     sync.Mutex
	byUser lru.Map[string, []string]
}

func (s *seenAliases) add(user, name string) {
	if name == user {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	names := s.byUser.At(user, 1)
	if len(*names) < maxAliasesOfUser && !slices.Contains(*names, name) {
		*names = append(*names, name)
	}
	if s.byUser.Size() > maxUsersWithAliases {
		s.byUser.RemoveOldest()
	}
}

func (s *seenAliases) of(user string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if names := s.byUser.Get(user); names != nil {
		return slices.Clone(*names)
	}
	return nil
}
