package proxy

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// TestReloadedTimeouts: new timeouts reach the connections that are open, and end no client.
func TestReloadedTimeouts(t *testing.T) {
	const upstream = "[[upstream]]\nname = 'mail'\naddress = '127.0.0.1'\nusers = ['*']\n"
	old, err := config.Parse("", []byte(upstream))
	if err != nil {
		t.Fatal(err)
	}
	text := upstream
	for _, key := range []string{"dial", "tls", "login", "response", "write", "keepalive"} {
		text += key + "_timeout = '77s'\n"
	}
	next, err := config.Parse("", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	current := old
	options, err := New(Options{Config: func() *config.Config { return current }}).StoreOptions(old)
	if err != nil {
		t.Fatal(err)
	}
	dialer := options.Servers[0].Dialer.To("127.0.0.2:993", options.Servers[0].Dialer.Security)
	current = next
	if revision(old.Upstreams[0]) != revision(next.Upstreams[0]) {
		t.Error("the clients must log in again")
	}
	if got := dialer.CurrentTimeouts(); got != timeouts(&next.Upstreams[0]) || got.Response != 77*time.Second {
		t.Errorf("timeouts %+v, want those of the reload", got)
	}
}
