package push

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

// TestSharedToken: a revoked token is sent a few times for all its devices. A refused topic says
// nothing about the others.
func TestSharedToken(t *testing.T) {
	const devices = 36
	for status, want := range map[int]int64{http.StatusUnauthorized: maxPerToken, http.StatusForbidden: devices} {
		synctest.Test(t, func(t *testing.T) {
			var gates tokenGates
			var requests atomic.Int64
			send := func(token string) {
				err := gates.send(t.Context(), &Device{Kind: Ntfy, Token: token}, func() error {
					requests.Add(1)
					_ = pause.Sleep(t.Context(), time.Second)
					return &refusal{status: status}
				})
				if _, refused := err.(*refusal); !refused {
					t.Errorf("%d: %v", status, err)
				}
			}
			var sending sync.WaitGroup
			for range devices {
				sending.Go(func() { send("shared") })
			}
			sending.Wait()
			if got := requests.Swap(0); got != want {
				t.Errorf("%d: %d requests, want %d", status, got, want)
			}
			send("other")
			_ = pause.Sleep(t.Context(), 2*refusalMemory)
			send("shared")
			if requests.Load() != 2 || len(gates.gates) != 1 {
				t.Errorf("%d: %d later requests, %d gates", status, requests.Load(), len(gates.gates))
			}
		})
	}
}
