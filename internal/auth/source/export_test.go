package source

import (
	"context"

	"github.com/starling-mail/starling/internal/auth"
)

// Place is like Locate, but returns only the server.
func (s *Source) Place(ctx context.Context, l Login, fresh bool) (auth.Place, error) {
	found, err := s.Locate(ctx, l, fresh)
	return found.Place, err
}
