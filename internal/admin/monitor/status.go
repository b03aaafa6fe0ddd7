package monitor

import (
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// collectStatus emits the problems of this node. It leaves out notes, which name users.
func collectStatus(e emitter, report status.Report) {
	type series struct {
		kind    status.Kind
		subject string
	}
	isolated := make(map[series]bool)  // by all problems of the series
	escalated := make(map[series]bool) // by any problem of the series
	problems := 0
	for _, p := range report.Problems {
		if p.Severity == status.Note {
			continue
		}
		problems++
		key := series{p.Kind, p.Subject}
		earlier, seen := isolated[key]
		isolated[key] = p.Isolated && (earlier || !seen)
		escalated[key] = escalated[key] || p.IsEscalated()
	}
	for key, isIsolated := range isolated {
		labels := []string{"kind", string(key.kind), "subject", key.subject}
		e.gauge("problem",
			`1 for each problem that this node reports to "imapd status"; absent otherwise. `+
				`The subject is the server, node, file or group concerned.`,
			1, labels...)
		if isIsolated {
			e.gauge("problem_isolated",
				"1 for each problem that a single client can have caused; absent otherwise. The packaged alerts ignore it.",
				1, labels...)
		}
		if escalated[key] {
			e.gauge("problem_escalated",
				"1 for each problem that is usually a warning but now critical, for example because it affects most users; absent otherwise.",
				1, labels...)
		}
	}
	e.gauge("problems", `Problems that this node reports to "imapd status".`, float64(problems))
	collectStages(e, report.Stages)
}

func collectStages(e emitter, counts []clientstage.Count) {
	for _, c := range counts {
		for outcome, n := range c.Attempts {
			e.counter("stage_attempts_total",
				"Attempts of clients to pass a stage. The outcome is ok, aborted (shows nothing), refused (perhaps the client's "+
					"fault), failed, unlisted (a load balancer or MTA that is not in the configuration) or blocked (by a limit).",
				n, "protocol", c.Protocol, "stage", string(c.Stage), "outcome", clientstage.Outcome(outcome).String())
		}
		e.histogram("stage_seconds", "Durations of the attempts of clients to pass a stage, whatever their outcome.",
			c.Durations, "protocol", c.Protocol, "stage", string(c.Stage))
	}
}

// Responses are the response times of one server of a backend.
type Responses struct {
	Upstream, Server string
	Times            latency.Snapshot
}

func collectResponses(e emitter, list []Responses) {
	for _, r := range list {
		if r.Times.Count() > 0 {
			e.histogram("server_response_seconds",
				"Time from sending an IMAP command to a backend until the first byte of its answer; "+
					"logins are left out.",
				r.Times, "upstream", r.Upstream, "server", r.Server)
		}
	}
}
