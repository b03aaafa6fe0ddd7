package node

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

func TestPoolServiceWarnings(t *testing.T) {
	pool := []string{"a", "b"}
	for name, c := range map[string]struct {
		upstream config.Upstream
		want     string // empty: no warning
	}{
		"LMTP":        {config.Upstream{Servers: pool, LMTP: "a:24"}, "lmtp ="},
		"a socket":    {config.Upstream{Servers: pool, LMTP: "unix:/run/lmtp"}, "lmtp ="},
		"POP3":        {config.Upstream{Servers: pool, POP3: "[::1]:110"}, "pop3 ="},
		"ManageSieve": {config.Upstream{Servers: pool, ManageSieve: "starttls://a:4190"}, "managesieve ="},
		"only ports":  {config.Upstream{Servers: pool, LMTP: ":24", POP3: "starttls://:110"}, ""},
		"submission":  {config.Upstream{Servers: pool, Submission: "a:587"}, ""},
		"no pool":     {config.Upstream{Address: "a", LMTP: "b:24"}, ""},
	} {
		warnings := poolServiceWarnings(&config.Config{Upstreams: []config.Upstream{c.upstream}})
		got := strings.Join(warnings, "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
