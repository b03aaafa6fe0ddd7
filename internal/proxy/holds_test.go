package proxy

import (
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// TestHoldReachesEachProtocol: sessions learn of the planned and the urgent end of their user's stay on a server.
func TestHoldReachesEachProtocol(t *testing.T) {
	t.Parallel()
	p := start(t, "servers = ['127.0.0.1:1']\npop3 = ':1'\nmanagesieve = ':1'\nlmtp = ':1'", nil)
	r, err := p.route(auth.ProtocolIMAP, "ada", "secret")
	must(t, err)
	check := func(protocol string, notice *ending.Notice, lost <-chan struct{}, held func() error) {
		t.Helper()
		if notice != r.hold.Notice() {
			t.Errorf("%s would miss a planned end", protocol)
		}
		if lost != r.hold.Lost() || held == nil {
			t.Errorf("%s would miss an urgent end", protocol)
		}
	}

	place := r.storeLogin(Login{}).Place
	check(auth.ProtocolIMAP, place.Notice, place.Lost, place.Held)

	for _, service := range []passthrough.Service{passthrough.POP3, passthrough.ManageSieve} {
		target, err := p.passThrough(Protocol(service), "ada", nil)
		must(t, err)
		check(string(service), target.Notice, target.Lost, target.Held)
		target.Done()
	}

	delivery, err := p.DeliveryRoute(t.Context(), "ada@example.org")
	must(t, err)
	defer delivery.Done()
	check(protocolLMTP, delivery.Notice, delivery.Lost, delivery.Held)
}
