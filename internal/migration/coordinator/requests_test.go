package coordinator

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/gate"
)

// TestPauseAwaitsDeliveries: a mail that reached the source after the last copy would be lost.
func TestPauseAwaitsDeliveries(t *testing.T) {
	const deliveryTime = 2 * time.Second
	pause := migrationRequest{Action: pauseUser, User: migrant, Names: []string{"ada", "al@example.org"}, ID: "1", Limit: pauseLimit}
	for recipient, want := range map[string]bool{migrant: true, "ada": true, "al@example.org": true, "bob@example.org": false} {
		inLab(t, func(l *lab) {
			ctx, delivery := l.last().o.Gate.Delivery(l.t.Context())
			l.must(gate.Enter(ctx, recipient))
			began := time.Now()
			time.AfterFunc(deliveryTime, delivery.End)

			l.must(l.nodes[0].askAll(l.t.Context(), pause))
			waited := time.Since(began) >= deliveryTime
			if waited != want {
				l.t.Errorf("delivery to %s: the pause has waited: %v, want %v", recipient, waited, want)
			}
		})
	}
}
