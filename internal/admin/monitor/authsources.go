package monitor

import "github.com/starling-mail/starling/internal/auth"

func collectAuthSources(e emitter, list []auth.SourceStats) {
	const answers = "Answers of sources of users outside of the store, by result: " +
		"ok, refused, unknown (the source does not know the name), error (the source did not work)."
	for _, s := range list {
		for result, n := range map[string]uint64{"ok": s.OK, "refused": s.Refused, "unknown": s.Unknown, "error": s.Errors} {
			e.counter("auth_source_answers_total", answers, n, "source", s.Name, "result", result)
		}
		e.spent("auth_source_seconds_total",
			"Time until the answers of sources of users outside of the store.",
			s.Spent, "source", s.Name)
	}
}
