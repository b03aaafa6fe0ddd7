package webhook

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/mailbox"
)

// BenchmarkHandle sends events to a receiver on this machine: one after another as for one mailbox,
// and in parallel as for several.
func BenchmarkHandle(b *testing.B) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	defer srv.Close()
	h := New(Options{URL: srv.URL, Timeout: time.Minute, Connections: 8, Names: NewNames(newFakeStore())})
	defer h.Close()
	send := func() {
		if err := h.Handle(b.Context(), durable.Delivery{Events: []mailbox.Event{delivery(inbox, 1)}}); err != nil {
			b.Error(err)
		}
	}
	b.Run("one mailbox", func(b *testing.B) {
		for b.Loop() {
			send()
		}
	})
	b.Run("several", func(b *testing.B) {
		b.SetParallelism(4)
		b.RunParallel(func(pb *testing.PB) {
			for pb.Next() {
				send()
			}
		})
	})
}
