package status

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

// A testNode passes its facts to a Monitor, in fake time.
type testNode struct {
	*testing.T
	Facts
	monitor Monitor
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{T: t, Time: noon, Node: "n1"}
	n.want("")
	return n
}

// after lets time pass with the usual updates, and returns the last report.
func (n *testNode) after(d time.Duration) Report {
	report := n.monitor.Update(&n.Facts)
	for range d / Interval {
		n.Time = n.Time.Add(Interval)
		report = n.monitor.Update(&n.Facts)
	}
	return report
}

// want compares the present problems with a text such as "store_full, bad_commands (note)".
func (n *testNode) want(want string) []Problem {
	n.Helper()
	problems := n.after(0).Problems
	var kinds []string
	for _, p := range problems {
		if p.Severity == Note {
			kinds = append(kinds, string(p.Kind)+" (note)")
		} else {
			kinds = append(kinds, string(p.Kind))
		}
	}
	if got := strings.Join(kinds, ", "); got != want {
		n.Fatalf("got %q, want %q: %+v", got, want, problems)
	}
	return problems
}

func durations(n int, d time.Duration) latency.Snapshot {
	var h latency.Histogram
	for range n {
		h.Observe(d)
	}
	return h.Snapshot()
}

func backend(statuses ...health.Status) BackendFacts {
	return BackendFacts{Upstream: "mail", Address: "a:143", Users: []string{"bob", "ada"}, Statuses: statuses, Symptoms: health.Symptoms{Sessions: 2}}
}

// TestStates: each state is a problem while it lasts, and no longer.
func TestStates(t *testing.T) {
	cause := errors.New("the cause")
	status := func(service health.Service, state health.State, outcome health.Outcome) health.Status {
		return health.Status{Service: service, State: state, Outcome: outcome, Err: cause}
	}
	servers := func(list ...BackendFacts) Facts { return Facts{Backends: list} }
	symptoms := func(s health.Symptoms, statuses ...health.Status) Facts {
		b := backend(statuses...)
		b.Symptoms = s
		return servers(b)
	}
	decided := func(state string, b BackendFacts) BackendFacts {
		b.Pool, b.Decided = true, state
		return b
	}
	dead := status(health.IMAP, health.Unreachable, health.Refused)
	late := health.Status{Service: health.IMAP, State: health.Full, Outcome: health.Busy, SessionsAnswer: true, Err: context.DeadlineExceeded}
	untrusted := dead
	untrusted.Err = &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}
	plaintext := dead
	plaintext.Err = fmt.Errorf("TLS: %w", tls.RecordHeaderError{})
	frozen := late
	frozen.SessionsAnswer = false
	lmtpAt := func(address string) BackendFacts {
		return BackendFacts{Upstream: "mail", Address: address, Statuses: []health.Status{status(health.LMTP, health.Suspect, health.Refused)}}
	}
	deferred := []ClientFault{{Kind: LoginsDeferred, Last: noon}}
	refusals := health.Refusals{Accounts: []string{"cat"}, Err: cause}
	several := health.Refusals{Accounts: []string{"ada", "bob", "cat"}, Err: cause}
	udp := func(probesFail bool, loss datagrams.Loss) Facts {
		return Facts{Cluster: ClusterFacts{UDPFaults: []UDPFault{{Peer: "n0", ProbesFail: probesFail, Loss: loss}}}}
	}
	failing := health.Status{Service: health.Commands, State: health.Failing, Accounts: []string{"cat"}, Err: cause}
	spare := decided("", BackendFacts{Upstream: "mail", Address: "b:143"})
	emptyAndDead := BackendFacts{Upstream: "mail", Address: "a:143", Statuses: []health.Status{dead}}
	failure := []Failure{{"mail", "ada", "the cause"}, {"mail", "bob", "another"}}

	for _, test := range []struct {
		facts      Facts
		kinds, has string // has is a part of the first problem
	}{
		{Facts{Store: StoreFacts{Errors: map[string]string{"": "the cause"}}}, "store_unavailable", "The mail store is unavailable. the cause"},
		{Facts{Store: StoreFacts{Errors: map[string]string{"eu": "x"}}}, "store_unavailable", "The database eu is"},
		{Facts{Store: StoreFacts{NoStandby: []string{""}}}, "store_unavailable", "synchronous standby"},
		{Facts{Store: StoreFacts{Trouble: "no space"}}, "store_full", "no space"},
		{Facts{Store: StoreFacts{BackupDamaged: true, LastBackup: noon}}, "backup_damaged", ""},
		{Facts{Store: StoreFacts{LastBackup: noon.Add(-72 * time.Hour)}}, "backup_old", "3 days old"},

		{servers(backend()), "", ""},
		{servers(BackendFacts{Upstream: "mail", Address: "a:143", DeadAddresses: []string{"192.0.2.1:143"}}), "backend_address_down", "192.0.2.1:143"},
		{servers(backend(dead, failing)), "backend_unreachable", "mail/a:143 is unreachable. the cause"},
		{servers(backend(plaintext)), "backend_unreachable", "does not use implicit TLS"},
		{servers(backend(status(health.IMAP, health.Suspect, health.Timeout))), "backend_unreachable", "2 [ada bob]"},
		{servers(backend(status(health.IMAP, health.Unreachable, health.Busy))), "backend_unreachable", "it hangs"},
		{servers(backend(status(health.LMTP, health.Unreachable, health.Refused), failing)), "backend_unreachable, backend_failing", "for LMTP"},
		{servers(backend(status(health.IMAP, health.Suspect, health.Failed))), "backend_failing", "IMAP logins fail"},
		{servers(backend(status(health.IMAP, health.Suspect, health.Busy))), "backend_full", ""},
		{servers(backend(status(health.IMAP, health.Full, health.Busy))), "backend_full", "no further IMAP logins"},
		{servers(backend(status(health.IMAP, health.Full, health.Timeout))), "backend_unreachable", ""},
		{servers(lmtpAt("a:24"), backend(dead)), "backend_unreachable", "a:143"},
		{servers(lmtpAt("a:24"), backend()), "backend_unreachable", "a:24"},
		{servers(lmtpAt("b:24"), backend(dead)), "backend_unreachable, backend_unreachable", ""},
		{symptoms(health.Symptoms{Errors: refusals}), "users_failing", "1 [cat]"},
		{symptoms(health.Symptoms{Errors: refusals}, failing), "backend_failing", "1 [cat]"},
		{symptoms(health.Symptoms{Errors: several, NeverWorked: several.Accounts}), "users_failing", "accounts that have never worked"},
		{symptoms(health.Symptoms{Errors: several, NeverWorked: several.Accounts}), "users_failing", "fail. true 3"},
		{symptoms(health.Symptoms{Errors: several, NeverWorked: []string{"cat"}}), "users_failing", "These have never worked: cat."},
		{symptoms(health.Symptoms{Errors: several, NeverWorked: []string{"cat"}}), "users_failing", "fail. false 3"},
		{servers(backend(status(health.IMAP, health.Failing, health.Unexplained))), "backend_failing", "away, so IMAP logins fail. the cause"},
		{Facts{Refused: []clientstage.RefusedRecipient{{Name: "ada", Err: cause}}}, "recipient_refused (note)", "ada is refused. the cause"},
		{Facts{Refused: []clientstage.RefusedRecipient{{Name: "x", NeverWorked: true, Err: cause}}}, "recipient_refused (note)", "never worked"},
		{Facts{NoIMAP: true}, "no_imap_listener (note)", "n1 has no IMAP listener"},
		{udp(true, datagrams.Loss{Total: true}), "link_cut", "UDP between n0 and n1 is blocked"},
		{udp(true, datagrams.Loss{}), "link_cut", "are timing out"},
		{udp(true, datagrams.Loss{AboveSize: 1280}), "link_cut", "MTU"},
		{udp(false, datagrams.Loss{AboveSize: 1280}), "link_cut", "more than 1280 bytes"},
		{udp(false, datagrams.Loss{Total: true}), "", ""},
		{symptoms(health.Symptoms{Stuck: refusals}), "backend_stuck", "1 [cat]"},
		{symptoms(health.Symptoms{Busy: []health.Status{late}}), "backend_full", ""},
		{symptoms(health.Symptoms{Busy: []health.Status{late}}, late), "backend_full", ""},
		{symptoms(health.Symptoms{Limited: refusals}), "user_limit", "[cat]"},
		{symptoms(health.Symptoms{MasterRefused: refusals}), "master_refused", "the cause"},
		{symptoms(health.Symptoms{Slow: 2 * time.Second}), "backend_slow", "about 2s"},
		{symptoms(health.Symptoms{Slow: time.Minute}, late), "backend_slow", ""},
		{symptoms(health.Symptoms{}, status(health.IMAP, health.Full, health.Busy)), "backend_unreachable", "send_proxy"},
		{symptoms(health.Symptoms{Checks: []health.Status{status(health.POP3, health.Suspect, health.Refused)}}), "backend_unreachable", "POP3"},
		{servers(backend(untrusted)), "backend_unreachable", "ca_file"},
		{symptoms(health.Symptoms{}, frozen), "backend_unreachable", "critical"},
		{Facts{Store: StoreFacts{Errors: map[string]string{"": "failed:\n\ta refused\n\ta refused"}}}, "store_unavailable", "failed: a refused [] Users"},
		{symptoms(health.Symptoms{}, late), "backend_full", ""},
		{servers(decided("down", backend(dead)), spare), "", ""},
		{servers(decided("draining", emptyAndDead), spare), "", ""},
		{servers(spare, decided("draining", backend(dead))), "backend_unreachable", ""},
		{servers(decided("down", backend())), "upstream_unused", ""},
		{Facts{Polled: []UserMailboxes{{"mail", "ada", 8}, {"mail", "bob", 1}}}, "mailboxes_polled", "9 mailboxes"},
		{Facts{Grants: []GrantFailure{{Upstream: "mail", Users: []string{"ada"}, Remedy: "Sign in."}}}, "grant_failing", "1 [ada] 0 Sign in."},
		{Facts{Grants: []GrantFailure{{Upstream: "mail", Temporary: true}}}, "grant_failing", "warning mail"},

		{Facts{Cluster: ClusterFacts{Alone: true, Missing: []string{"n2"}}}, "node_alone, node_missing", ""},
		{Facts{Cluster: ClusterFacts{Unlinked: []string{"n0"}}}, "link_cut", "between n0 and n1"},
		{Facts{Cluster: ClusterFacts{ByBroadcast: true}, Counters: Counters{LostBroadcasts: 10}}, "link_cut", "n1 is losing broadcasts. 10 were lost"},
		{Facts{Cluster: ClusterFacts{ByBroadcast: true}, Counters: Counters{LostBroadcasts: 9}}, "", ""},
		{Facts{Counters: Counters{LostBroadcasts: 10}}, "", ""},
		{Facts{Cluster: ClusterFacts{DownVoters: []string{"n2"}}}, "voter_down", "n2"},
		{Facts{Cluster: ClusterFacts{DownVoters: []string{"n2"}, NoQuorum: []string{"n1", "n2"}}}, "quorum_lost", "no vote from n2"},
		{Facts{SlowMoves: map[string][]string{"pool/a": {"ada"}}}, "move_delayed", "A write on pool/a"},
		{Facts{Cluster: ClusterFacts{Differences: []string{"x differs"}}}, "settings_differ", "x differs"},
		{Facts{NotReady: "draining"}, "node_not_ready (note)", "draining"},
		{Facts{Disk: Disk{"/data", 1 << 30, 1 << 40}}, "", ""},
		{Facts{Disk: Disk{"/data", 6 << 20, 100 << 20}}, "", ""},
		{Facts{Disk: Disk{"/data", 4 << 20, 100 << 20}}, "disk_low", "nearly full. /data has 4 MiB free"},
		{Facts{Disk: Disk{"/data", 0, 100 << 20}}, "disk_low", "critical"},
		{Facts{Disk: Disk{"/data", 0, 100 << 20}, Store: StoreFacts{Trouble: "full"}}, "store_full", ""},
		{Facts{Faults: deferred}, "logins_deferred (note)", "temporary failure"},
		{Facts{Faults: deferred, Store: StoreFacts{Trouble: "full"}}, "store_full", ""},
		{Facts{Faults: []ClientFault{{Kind: LoginsDeferred, Last: noon.Add(-2 * time.Minute)}}}, "", ""},
		{Facts{Reload: Reload{Error: "the cause", NeedRestart: []string{"cluster.join"}}}, "reload_failed, restart_needed (note)", "the cause"},
		{Facts{Cluster: ClusterFacts{Conflict: Conflict{"n1", "a and b", noon}}}, "name_conflict (note)", "a and b"},
		{symptoms(health.Symptoms{CertificateEnds: noon.Add(49 * time.Hour)}), "certificate_expiring", "mail/a:143 expires in 2 days"},
		{symptoms(health.Symptoms{CertificateEnds: noon}), "", ""},
		{Facts{Faults: []ClientFault{{Kind: BadCommands, User: "ada", Address: "::1", Last: noon}}}, "bad_commands (note)", `trace ada" or "imapd trace --address ::1`},
		{Facts{Faults: []ClientFault{{Kind: BadCommands, User: "a;reboot", Last: noon}}}, "bad_commands (note)", "trace USER"},
		{Facts{OpenFiles: 800, MaxFiles: 1000}, "", ""},
		{Facts{OpenFiles: 801, MaxFiles: 1000}, "few_files_left", ""},
		{Facts{OpenFiles: 801}, "", ""},
		{Facts{Certificates: []Certificate{{"a.pem", noon.Add(2 * time.Hour), time.Hour, false}}}, "", ""},
		{Facts{Certificates: []Certificate{{"a.pem", noon.Add(time.Hour), 2 * time.Hour, false}}}, "certificate_expiring", "warning a.pem"},
		{Facts{Certificates: []Certificate{{"a.pem", noon, time.Hour, false}}}, "certificate_expiring", "critical a.pem"},
		{Facts{Certificates: []Certificate{{"a.pem", noon, time.Hour, true}}}, "certificate_expiring", "warning a.pem"},

		{Facts{Groups: []Group{{Name: "g", Paused: true, Error: "old"}}}, "", ""},
		{Facts{Groups: []Group{{Name: "g", Lag: 5 * time.Minute}}}, "", ""},
		{Facts{Groups: []Group{{Name: "g", Rebuild: true}}}, "", ""},
		{Facts{Groups: []Group{{Name: "g", Rebuild: true, Error: "the cause"}, {Name: "g"}}}, "events_late", "the cause"},
		{Facts{Groups: []Group{{Name: "g", Lag: time.Hour}}}, "events_late", ""},
		{Facts{Groups: []Group{{Name: "g", Webhook: true, Lag: 5 * time.Minute}}}, "events_late", ""},
		{Facts{Groups: []Group{{Name: "g", Lag: time.Second, Error: "the cause"}, {Name: "g"}}}, "events_late", "the cause"},
		{Facts{Groups: []Group{{Name: "g", Lag: time.Second, Paused: true}, {Name: "g"}}}, "events_late", "paused"},
		{Facts{Groups: []Group{{Name: "g", Dead: 1}, {Name: "g", Dead: 2}}}, "dead_letters", "3 dead letters"},
		{Facts{Groups: []Group{{Name: "g", Local: true, Dead: 2}, {Name: "g"}}}, "dead_letters", "2 dead letters on node"},
		{Facts{Groups: []Group{{Name: "g", Webhook: true, Lag: time.Hour}}}, "events_late", "The receiver g fails"},
		{Facts{Groups: []Group{{Name: "g", Index: true, Lag: time.Hour}}}, "events_late", "The search index (group g) fails"},
		{Facts{Groups: []Group{{Name: "g", Index: true, Lag: time.Hour}}}, "events_late", "#search-is-slow"},
		{Facts{Groups: []Group{{Name: "g", Index: true, Dead: 1}}}, "dead_letters", "The search index (group g) has 1"},
		{Facts{Watches: failure}, "watch_failing", "2 [ada bob]"},
		{Facts{Devices: []Failure{{"ntfy", "", "x"}}}, "device_failing", " 0 []"},
	} {
		n := newTestNode(t)
		n.Facts = test.facts
		n.Time, n.Node = noon, "n1"
		problems := n.want(test.kinds)
		if test.has != "" && !strings.Contains(fmt.Sprint(problems[0]), test.has) {
			t.Errorf("%v lacks %q", problems[0], test.has)
		}
		n.Facts = Facts{Time: noon, Node: "n1"}
		n.want("")
	}
}

// TestEvents: a failure that was only counted is a problem for a while.
func TestEvents(t *testing.T) {
	for kinds, test := range map[string]struct {
		counters Counters
		lasts    time.Duration
	}{
		"store_unavailable":    {Counters{StoreOutages: minOutages}, commitWindow},
		"store_fault":          {Counters{StoreFaults: 1}, clientstage.OutageLife},
		"store_slow":           {Counters{Commits: durations(minSlowCommits, time.Second)}, commitWindow},
		"mail_deferred (note)": {Counters{DeferredMail: 1}, eventWindow},
		"login_source_failing": {Counters{Sources: map[string]Attempts{"ldap": {Failed: 1}}}, clientstage.OutageLife},
	} {
		n := newTestNode(t)
		n.after(time.Hour)
		n.Time = n.Time.Add(Interval)
		n.Counters = test.counters
		began := n.Time
		n.after(test.lasts - Interval)
		if since := n.want(kinds)[0].Since; !since.Equal(began) {
			t.Errorf("%s since %v, want %v", kinds, since, began)
		}
		n.after(Interval)
		n.want("")
	}
}

// TestOldFailuresAreNotOfTheLastMinute: after a gap between samples, failures may be of any age.
func TestOldFailuresAreNotOfTheLastMinute(t *testing.T) {
	n := newTestNode(t)
	n.after(time.Hour)
	n.Counters.StoreOutages = minOutages
	n.Time = n.Time.Add(2 * time.Minute)
	n.want("")
}

func TestFewSlowCommits(t *testing.T) {
	n := newTestNode(t)
	n.Counters.Commits = durations(minSlowCommits-1, time.Second)
	n.want("")
	n.Counters.Commits = durations(10, time.Second).Add(durations(990, slowCommit))
	n.want("")
}

// TestOutagesEndWithTheirCause: requests that failed while the database was down are no problem of
// their own.
func TestOutagesEndWithTheirCause(t *testing.T) {
	n := newTestNode(t)
	n.Counters.StoreOutages = minOutages - 1
	n.want("")
	n.Store.Errors = map[string]string{"": "down"}
	n.Counters.StoreOutages = 50
	n.after(Interval)
	n.want("store_unavailable")
	n.Store.Errors = nil
	n.Counters.StoreOutages = 100
	for range 12 {
		n.want("")
		n.after(Interval)
	}
	n.Counters.StoreOutages = 200
	n.want("store_unavailable")
}

func TestLoginSourceRecovers(t *testing.T) {
	n := newTestNode(t)
	n.Counters.Sources = map[string]Attempts{"ldap": {Failed: 50}}
	n.after(time.Minute)
	n.want("login_source_failing")
	n.Counters.Sources = map[string]Attempts{"ldap": {OK: 1, Failed: 50}}
	n.want("")
}

func TestMailThatKeepsWaiting(t *testing.T) {
	n := newTestNode(t)
	for range 6 {
		n.Counters.DeferredMail++
		n.want("mail_deferred (note)")
		n.after(5 * time.Minute)
	}
	n.want("mail_deferred")
}

// TestNotes: strangers cannot displace the notes about users, and old faults are left out.
func TestNotes(t *testing.T) {
	n := newTestNode(t)
	for i := range 20 {
		n.Faults = append(n.Faults, ClientFault{Kind: BadCommands, Address: fmt.Sprint("192.0.2.", i), Count: 3, Last: noon})
	}
	n.Faults = append(n.Faults,
		ClientFault{Kind: BadCommands, User: "ada", Address: "192.0.2.99", Count: 3, Last: noon.Add(-time.Minute)},
		ClientFault{Kind: ClientStalled, User: "bob", Address: "192.0.2.99", Last: noon},
		ClientFault{Kind: ClientStalled, User: "bob", Address: "192.0.2.99", Last: noon},
		ClientFault{Kind: LoginsRefused, User: "cat", Address: "192.0.2.99", Count: 1, Last: noon},
	)
	notes := n.want("client_stalled (note), " + strings.Repeat("bad_commands (note), ", maxNotes) + "logins_refused (note)")
	for _, text := range []string{
		"A client of ada at 192.0.2.99 has sent 3 bad commands.",
		"A client of bob at 192.0.2.99 does not read",
		"A client of cat at 192.0.2.99 has had 1 refused login.",
	} {
		if !slices.ContainsFunc(notes, func(p Problem) bool { return strings.HasPrefix(p.Text, text) && p.UserCount == 1 }) {
			t.Errorf("no note %q", text)
		}
	}
	n.after(noteWindow + Interval)
	n.want("")
}

// TestBounds: neither frequent questions nor many servers make a Monitor or a report large.
func TestBounds(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	n := newTestNode(t)
	for range 10_000 {
		n.Time = n.Time.Add(500 * time.Millisecond)
		n.monitor.Update(&n.Facts)
	}
	long := errors.New(strings.Repeat("ä", 10_000))
	for i := range 1000 {
		b := backend(health.Status{Service: health.IMAP, State: health.Unreachable, Err: long})
		b.Address = fmt.Sprint(i)
		n.Backends = append(n.Backends, b)
	}
	r := n.after(0)
	if len(n.monitor.samples) > 910 || len(r.History) != HistoryLength || len(r.Problems) != maxProblems ||
		len(r.Backends) != maxBackends || len([]rune(r.Problems[0].Cause)) != maxCause+1 {
		t.Errorf("%d samples, %d minutes, %d problems, %d backends, a cause of %d bytes",
			len(n.monitor.samples), len(r.History), len(r.Problems), len(r.Backends), len(r.Problems[0].Cause))
	}
}
