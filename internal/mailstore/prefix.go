package mailstore

import "context"

// A PrefixLister is a Remote that can list a part of the names at a lower cost.
type PrefixLister interface {
	// NamesWithPrefix is Remote.Names, but may leave out names that do not begin with prefix.
	NamesWithPrefix(ctx context.Context, prefix string) ([]Info, error)
}
