package monitor

import (
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/latency"
)

// collectStatus emits the problems of this node. It leaves out notes, which name users.
func collectStatus(e emitter, report status.Report) {
	type series struct {
		kind    status.Kind
		subject string
	}
	emitted := make(map[series]bool)
	problems := 0
	for _, p := range report.Problems {
		if p.Severity == status.Note {
			continue
		}
		problems++
		key := series{p.Kind, p.Subject}
		if emitted[key] {
			continue
		}
		emitted[key] = true
		e.gauge("problem",
			`1 for each problem that this node reports to "imapd status"; absent otherwise. `+
				`The subject is the server, node, file or group concerned.`,
			1, "kind", string(p.Kind), "subject", p.Subject)
	}
	e.gauge("problems", `Problems that this node reports to "imapd status".`, float64(problems))
}

// Responses are the response times of one server of an upstream.
type Responses struct {
	Upstream, Server string
	Times            latency.Snapshot
}

func collectResponses(e emitter, list []Responses) {
	for _, r := range list {
		if r.Times.Count() > 0 {
			e.histogram("server_response_seconds",
				"Time from sending an IMAP command to a server of an upstream until the first byte of its answer; "+
					"logins are left out.",
				r.Times, "upstream", r.Upstream, "server", r.Server)
		}
	}
}
