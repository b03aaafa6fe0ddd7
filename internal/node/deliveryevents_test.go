package node

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/mailbox"
)

// TestUnwantedDeliveryHasNoEvent: the delivery then costs nothing more.
func TestUnwantedDeliveryHasNoEvent(t *testing.T) {
	d := &deliveryEvents{webhooks: []config.Webhook{{Users: []string{"bob"}}}, hasListeners: func() bool { return false }}
	route := &lmtp.Route{Owner: mailbox.User{Name: "ada"}}
	allocations := testing.AllocsPerRun(100, func() { d.observe(route) })
	if route.Delivered != nil || allocations > 0 {
		t.Errorf("observed: %v, with %v allocations", route.Delivered != nil, allocations)
	}
}

func TestWebhookWarnings(t *testing.T) {
	unchanged := func(*config.Config) {}
	for i, test := range []struct {
		kinds  string
		change func(*config.Config)
		want   string
	}{
		{"", unchanged, "while a client has it open"},
		{"messages", unchanged, "while a client has it open"},
		{"messages.added", func(c *config.Config) { c.Upstreams[0].Mode = config.ModeRelay }, "relay"},
		{"messages.added", func(c *config.Config) { c.Watches = []config.Watch{{}} }, ""},
		{"messages.added", func(c *config.Config) { c.Webhooks[0].Users = []string{"*@local.example"} }, ""},
		{"messages.added", func(c *config.Config) { c.Webhooks[0].Users = []string{"ada@*"} }, "misses"},
		{"messages.flags", unchanged, ""},
		{"messages.added delivery.accepted", unchanged, ""},
		{"messages.added delivery.accepted", func(c *config.Config) { c.Upstreams = nil }, ""},
		{"delivery", func(c *config.Config) { c.Upstreams = nil }, "only a proxy"},
		{"delivery", func(c *config.Config) { c.Upstreams[0].LMTP = "" }, "has no lmtp"},
		{"delivery", func(c *config.Config) { c.Listen = nil }, "no LMTP listener"},
	} {
		c := &config.Config{
			Listen:    []config.Listen{{Protocol: config.ProtocolLMTP}},
			Upstreams: []config.Upstream{{LMTP: ":24", Users: []string{"*@example.org"}}},
			Webhooks:  []config.Webhook{{Kinds: strings.Fields(test.kinds)}},
		}
		test.change(c)
		got := strings.Join(webhookWarnings(c), "\n")
		if !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("case %d: got %q, want %q", i, got, test.want)
		}
	}
}
