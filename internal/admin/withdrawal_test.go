package admin

import (
	"strings"
	"testing"
)

func TestWithdrawal(t *testing.T) {
	sound := UpstreamServer{State: "up", Weight: 100}
	with := func(service, state string) UpstreamServer {
		return UpstreamServer{State: "up", Weight: 100, Problems: []ServerProblem{{Service: service, State: state}}}
	}
	hanging := UpstreamServer{State: "up", Weight: 100, Hanging: true}
	dead := UpstreamServer{State: "up", Weight: 100, Failing: []string{"n1"}}
	for name, test := range map[string]struct {
		a, b, c UpstreamServer
		want    string
	}{
		"all are sound":         {sound, sound, sound, ""},
		"one is sound":          {sound, hanging, sound, ""},
		"only POP3 is lost":     {sound, hanging, with("pop3", "unreachable"), ""},
		"hanging and full":      {sound, hanging, with("imap", ServerFull), "pool/b hangs and pool/c is full."},
		"no LMTP and dead":      {sound, with("lmtp", "unreachable"), dead, "pool/b takes no mail (LMTP is unreachable) and pool/c is unreachable."},
		"the sound one drains":  {sound, hanging, UpstreamServer{State: "draining", Weight: 100}, ": pool/b hangs."},
		"it has weight 0":       {sound, hanging, UpstreamServer{State: "up"}, ": pool/b hangs."},
		"all have weight 0":     {sound, UpstreamServer{State: "up", Hanging: true}, UpstreamServer{State: "up"}, ""},
		"the server is last":    {sound, dead, dead, ""},
		"the server is down":    {UpstreamServer{State: "down"}, hanging, hanging, ""},
		"the server is drained": {UpstreamServer{State: "draining"}, hanging, hanging, "hangs"},
	} {
		list := Servers{Servers: []UpstreamServer{test.a, test.b, test.c, sound}}
		for i, address := range []string{"a", "b", "c"} {
			list.Servers[i].Upstream = "pool"
			list.Servers[i].Address = address
			list.Servers[i].Pool = true
		}
		got := list.Withdrawal("pool/a").Warning
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
