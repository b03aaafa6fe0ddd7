package sqlite

import (
	"bytes"
	"context"
	"testing"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/mailstore"
)

// TestAppendAllocs limits the number of allocations for receiving and storing one message, in all
// goroutines together.
func TestAppendAllocs(t *testing.T) {
	if testing.Short() {
		t.Skip("short runs use the race detector, under which sync.Pool drops items at random")
	}
	s := open(t, Options{Reserve: defaults.StoreReserve})
	_, inbox := account(t, s, "ada")
	s.stop() // maintenance would count too
	s.tasks.Wait()
	m := mail(1, 4000)
	const budget = 60
	if n := testing.AllocsPerRun(200, func() {
		d, err := s.Receive(context.Background(), bytes.NewReader(m), 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Append(context.Background(), inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
		d.Discard()
	}); n > budget {
		t.Errorf("%.0f allocations, want at most %d", n, budget)
	}
}
