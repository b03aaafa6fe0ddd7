package console

import (
	"context"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/admin"
)

// countEvery is the age of a userCount at which the users are counted again.
const countEvery = time.Minute

// A userCount remembers the number of users. The database scans an index to count them, which is
// too much work for a page that asks every two seconds.
type userCount struct {
	mu    sync.Mutex
	at    time.Time
	users int64
}

func (c *userCount) get(ctx context.Context, s *admin.Service) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.at.IsZero() && time.Since(c.at) < countEvery {
		return c.users, nil
	}
	users, err := s.Store.UserCount(ctx)
	if err != nil {
		return 0, err
	}
	c.at, c.users = time.Now(), users
	return c.users, nil
}
