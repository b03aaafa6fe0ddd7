package main

import "strings"

// margin is the factor by which a winner must be better: runs that follow each other are more alike than
// the runs of two days.
const margin = 1.1

// comparisonRows are the figures of the README, which are all better if lower.
var comparisonRows = []struct{ table, name, label string }{
	{"cost", "login_cpu_ms", "CPU time for a login, ms"},
	{"cost", "mail_cpu_ms", "CPU time for a device that reads a new message, ms"},
	{"cost", "paused_cpu_us", "CPU time for a command after a pause, µs"},
	{"cost", "idle_cpu_ms", "CPU time for 2,000 idle clients, ms a second"},
	{"cost", "idle_kib", "memory for an idle client, KiB"},
	{"site", "webmail_cpu_ms", "CPU time of proxy and Dovecot for a click in webmail, ms"},
	{"site", "poll_cpu_ms", "the same for a poll of 15 folders, ms"},
	{"distance", "pipestore_ms", "100 pipelined flag changes, backend 40 ms away, ms"},
	{"distance", "pipeappend_ms", "100 pipelined uploads of 4 KB there, ms"},
}

// comparison returns the README's table, whose cells have the figures without and with TLS to the backend.
func (r results) comparison() string {
	peers := []string{"Starling", "Starling, relay", "nginx", dovecotProxy}
	text := "| without / with TLS to the backend | " + strings.Join(peers, " | ") + " |\n"
	text += "|---" + strings.Repeat("|---:", len(peers)) + "|\n"
	for _, f := range comparisonRows {
		cells := []string{f.label}
		for _, p := range peers {
			without := r.comparedCell(f.table+plaintextSuffix, p, f.name)
			with := r.comparedCell(f.table, p, f.name)
			cells = append(cells, without+" / "+with)
		}
		text += "| " + strings.Join(cells, " | ") + " |\n"
	}
	return text
}

// comparedCell returns a figure, in bold if it is Starling's and another proxy is better.
func (r results) comparedCell(table, peer, name string) string {
	values := r[table][peer][name]
	if len(values) == 0 {
		return "not measured"
	}
	if !strings.HasPrefix(peer, "Starling") {
		return cell(values)
	}
	for _, other := range []string{"nginx", dovecotProxy} {
		theirs := r[table][other][name]
		if len(theirs) > 0 && median(values) > margin*median(theirs) {
			return "**" + cell(values) + "**"
		}
	}
	return cell(values)
}
