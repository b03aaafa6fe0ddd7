package main

import "strings"

// margin is the factor by which a winner must be better: runs that follow each other are more alike than
// the runs of two days.
const margin = 1.1

// comparisonRows are the figures of the README, which are all better if lower.
var comparisonRows = []struct{ table, name, label string }{
	{"latency", "deliver_p50_ms", "new mail reaches an idle client on another node, ms"},
	{"cost" + plaintextSuffix, "idle_kib", "memory for an idle client, KiB"},
	{"site" + plaintextSuffix, "webmail_cpu_ms", "CPU time of proxy and Dovecot for a click in webmail, ms"},
	{"site" + plaintextSuffix, "poll_cpu_ms", "the same for a poll of 15 folders, ms"},
	{"cost" + plaintextSuffix, "paused_cpu_us", "CPU time of the proxy for a command after a pause, µs"},
}

// comparison returns the README's table. Its figures are those without TLS to the backend, which an ordinary
// nginx mail proxy lacks.
func (r results) comparison() string {
	peers := []string{"Starling", "Starling, relay", "nginx", dovecotProxy}
	text := "| | " + strings.Join(peers, " | ") + " |\n"
	text += "|---" + strings.Repeat("|---:", len(peers)) + "|\n"
	for _, f := range comparisonRows {
		cells := []string{f.label}
		for _, p := range peers {
			cells = append(cells, r.comparedCell(f.table, p, f.name))
		}
		text += "| " + strings.Join(cells, " | ") + " |\n"
	}
	return text
}

// comparedCell returns the median of a figure, in bold if it is Starling's and another proxy is better.
func (r results) comparedCell(table, peer, name string) string {
	values := r[table][peer][name]
	if len(values) == 0 {
		return "not measured"
	}
	figure := number(median(values))
	if !strings.HasPrefix(peer, "Starling") {
		return figure
	}
	for _, other := range []string{"nginx", dovecotProxy} {
		theirs := r[table][other][name]
		if len(theirs) > 0 && median(values) > margin*median(theirs) {
			return "**" + figure + "**"
		}
	}
	return figure
}
