package monitor

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/e2e/goroutines"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
	"github.com/starling-mail/starling/internal/testsupport/emptystore"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

func TestMain(m *testing.M) { goroutines.RunTests(m) }

// testTimeout is how long a test waits for an expected event. It is long, because the machine may be
// busy.
const testTimeout = time.Minute

// noop is the metric that counts successful NOOP commands.
const noop = `starling_imap_command_seconds_count{command="noop",result="ok"}`

const (
	user     = "ada.lovelace@example.org"
	password = "correct horse"
)

// A testNode is a whole server with one user, and a monitor Server for it.
type testNode struct {
	imap    string // address of the IMAP server
	url     string // of the monitor Server
	lmtp    *lmtp.Server
	sources Sources
}

func newTestNode(t *testing.T) *testNode {
	t.Helper()
	ctx, log := t.Context(), zerolog.Nop()
	bus := eventbus.New(eventbus.Options{Log: log})
	store, err := emptystore.Open(t, sqlite.Options{Publish: bus.Publish, Log: log})
	must(t, err)
	names, err := auth.NewNormalizer(auth.NameOptions{})
	must(t, err)
	hasher, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: 1})
	must(t, err)
	hash, err := hasher.Hash(ctx, password)
	must(t, err)
	_, err = store.AddUser(ctx, mailbox.User{Name: user, Password: hash}, nil)
	must(t, err)
	logins := auth.New(auth.Options{Users: store, Names: names, Hasher: hasher, Throttle: auth.ThrottleOptions{Disabled: true}, Log: log})
	trackers := tracker.New(tracker.Options{Store: store, Bus: bus, Log: log})
	clients, err := imapserver.New(imapserver.Options{Store: store, Trackers: trackers, Auth: fakes.LocalLogins{Authenticator: logins}, Settings: imapserver.DefaultSettings(), Log: log})
	must(t, err)
	h := &testNode{lmtp: lmtp.New(lmtp.Options{Store: fakes.LocalDelivery{Store: store}, Names: names, Hostname: "test.example", Log: log})}
	h.sources = Sources{
		Trouble: func() string { return "" },
		Version: "v1.2.3", IMAP: clients.Stats, LMTP: h.lmtp.Stats, Auth: logins.Stats, Bus: bus.Stats, Trackers: trackers.Stats,
		Store: store.Stats, Blobs: store.Blobs,
		AuthSources: func() []auth.SourceStats {
			return []auth.SourceStats{{Name: "staff", OK: 8, Errors: 1, Spent: 1500 * time.Millisecond}}
		},
		Certificates: func() []Certificate {
			return []Certificate{{File: "tls.crt", Until: time.Unix(1_800_000_000, 0), Warning: time.Hour}}
		},
		Backup: func() mailstore.BackupState {
			return mailstore.BackupState{Folder: "/backup", Time: time.Unix(1_790_000_000, 0)}
		},
		Upstreams: func() []mailstore.UpstreamStats {
			return []mailstore.UpstreamStats{{Name: "dovecot", Users: 3, Watching: 2, Refused: 5}, {Name: "courier", Down: true}}
		},
		Servers: func() []mailstore.UpstreamServer {
			return []mailstore.UpstreamServer{{Upstream: "pool", Name: "dovecot1:993", Down: true}}
		},
		Voters: func() map[string]bool { return map[string]bool{"n1": true} },
		Relay:  func() []passthrough.Stats { return []passthrough.Stats{{Service: passthrough.POP3, Logins: 3}} },

		Status: func() status.Report {
			stages := []clientstage.Count{{Protocol: "imap", Stage: clientstage.TLS}}
			return status.Report{Stages: stages, Problems: []status.Problem{
				{Kind: status.UsersFailing, Severity: status.Warning, Subject: "pool/dovecot1:993", Isolated: true},
				{Kind: status.BackendFull, Severity: status.Critical, Subject: "pool/dovecot1:993", Text: "for logins", Isolated: true},
				{Kind: status.BackendFull, Severity: status.Warning, Subject: "pool/dovecot1:993", Text: "for deliveries"},
				{Kind: status.BadCommands, Severity: status.Note, Subject: "alice 192.0.2.1"},
			}}
		},
		Grants: func() []grant.Count { return []grant.Count{{Upstream: "office", State: grant.OK, Grants: 2}} },
		Responses: func() []Responses {
			var times latency.Histogram
			times.Observe(time.Second)
			return []Responses{{Upstream: "pool", Server: "dovecot1:993", Times: times.Snapshot()}}
		},
		Differences: func() int { return 1 },
		Groups: func() []Group {
			return []Group{{Shard: "eu", Name: "webhook:crm", Behind: 4, Since: time.Now().Add(-time.Hour), Dead: 2, Paused: true}}
		},
		Search:  func() search.Stats { return search.Stats{} },
		Watches: func() Watches { return Watches{} },
		Push:    func() map[push.Outcome]uint64 { return map[push.Outcome]uint64{{Kind: push.Ntfy, Result: "sent"}: 1} },
		Durable: func() []durable.Stats {
			return []durable.Stats{{Group: "webhook:crm", Source: "eu", Holding: true, Handled: 6, Failures: 3, Dead: 1}}
		},
		Cluster: func() cluster.Stats {
			return cluster.Stats{Joined: true, Members: 2, FeedAge: 1500 * time.Millisecond, Peers: []cluster.PeerStats{{Name: "n2", Connected: true, Sent: 7}}}
		},
	}
	ln := listenLocal(t)
	h.imap = ln.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := clients.Serve(context.Background(), ln, imapserver.ListenerOptions{PlaintextAuth: imapserver.PlaintextAlways}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		if err := clients.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		serving.Wait()
		trackers.Close()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
		bus.Close(context.Background())
	})
	h.url = serve(t, Options{Sources: h.sources, Store: store.Ready})
	return h
}

// serve starts a Server with defaults for missing options, and returns its URL.
func serve(t *testing.T, o Options) string {
	t.Helper()
	ln := listenLocal(t)
	serveOn(t, ln, o)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	return "http://" + ln.Addr().String()
}

func serveOn(t *testing.T, ln net.Listener, o Options) {
	t.Helper()
	if o.State == nil {
		o.State = func() string { return "" }
	}
	if o.Store == nil {
		o.Store = func(context.Context) error { return nil }
	}
	if o.Trusted == nil {
		o.Trusted = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	}
	o.ProbeTimeout, o.Timeout, o.MaxConnections = testTimeout, testTimeout, max(o.MaxConnections, 10)
	s := New(o)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := s.Serve(ln); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
		serving.Wait()
	})
}

func listenLocal(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	return ln
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	resp, err := http.Get(url)
	must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(b)
}

// A client is an IMAP client that sends and reads single lines.
type client struct {
	t *testing.T
	*rawclient.IMAP
}

func (h *testNode) dial(t *testing.T) *client {
	t.Helper()
	c, err := net.Dial("tcp", h.imap)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	k := &client{t, rawclient.NewIMAP(c)}
	k.await("* OK")
	return k
}

func (c *client) await(prefix string) {
	c.t.Helper()
	_, _, err := c.ReadUntil(prefix)
	must(c.t, err)
}

func (c *client) say(command, answer string) {
	c.t.Helper()
	must(c.t, c.WriteLine(command))
	c.await(answer)
}

// metrics reads /metrics. It returns the whole text, and the value of each metric by its name and
// labels as written in the text.
func (h *testNode) metrics(t *testing.T) (values map[string]string, text string) {
	t.Helper()
	status, text := get(t, h.url+"/metrics")
	if status != http.StatusOK {
		t.Fatalf("%d %s", status, text)
	}
	values = make(map[string]string)
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), " "); ok && !strings.HasPrefix(line, "#") {
			values[name] = value
		}
	}
	return values, text
}

// await reads /metrics until the metrics have the values in want: some counts change only after the
// client has received its answer.
func (h *testNode) await(t *testing.T, want map[string]string) (values map[string]string, text string) {
	t.Helper()
	end := time.After(testTimeout)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		values, text = h.metrics(t)
		var wrong []string
		for name, w := range want {
			if values[name] != w {
				wrong = append(wrong, fmt.Sprintf("%s is %q, want %q", name, values[name], w))
			}
		}
		if len(wrong) == 0 {
			return values, text
		}
		select {
		case <-tick.C:
		case <-end:
			t.Fatal(strings.Join(wrong, "\n"))
		}
	}
}

// TestMetrics: each action of a client changes the right metrics, and no metric names a user.
func TestMetrics(t *testing.T) {
	h := newTestNode(t)
	one, two, three := h.dial(t), h.dial(t), h.dial(t)
	one.say(`a LOGIN `+user+` "`+password+`"`, "a OK")
	one.say("b SELECT INBOX", "b OK")
	for range 3 {
		one.say("c NOOP", "c OK")
	}
	one.say("d FETCH 99 FLAGS", "d BAD")
	one.say("e SELECT Nowhere", "e NO")
	one.say("f SELECT INBOX", "f OK")
	one.say("g XYZZY", "g BAD")
	two.say(`a LOGIN `+user+` "`+password+`"`, "a OK")
	two.say("b SELECT INBOX", "b OK")
	two.say("c IDLE", "+")
	three.say(`a LOGIN `+user+` wrong`, "a NO")
	must(t, h.lmtp.Deliver(t.Context(), user, "", strings.NewReader("Subject: x\n\nx\n")))
	two.await("* 1 EXISTS")
	if err := h.lmtp.Deliver(t.Context(), "unheard-of", "", strings.NewReader("x")); mailbox.KindOf(err) != mailbox.NonExistent {
		t.Fatal(err)
	}

	got, text := h.await(t, map[string]string{
		`starling_imap_connections{state="idle"}`:              "1",
		`starling_imap_connections{state="selected"}`:          "1",
		`starling_imap_connections{state="authenticated"}`:     "0",
		`starling_imap_connections{state="not_authenticated"}`: "1",
		`starling_imap_accepted_total`:                         "3",
		noop:                                                   "3",
		`starling_imap_command_seconds_bucket{command="noop",result="ok",le="30"}`: "3",
		`starling_imap_command_seconds_count{command="idle",result="ok"}`:          "1",
		`starling_imap_command_seconds_count{command="fetch",result="bad"}`:        "1",
		`starling_imap_command_seconds_count{command="select",result="ok"}`:        "3",
		`starling_imap_command_seconds_count{command="select",result="no"}`:        "1",
		`starling_imap_command_seconds_count{command="other",result="bad"}`:        "1",
		`starling_auth_logins_total{result="ok"}`:                                  "2",
		`starling_auth_logins_total{result="failed"}`:                              "1",
		`starling_auth_cached_total`:                                               "1",
		`starling_auth_source_answers_total{result="ok",source="staff"}`:           "8",
		`starling_auth_source_answers_total{result="error",source="staff"}`:        "1",
		`starling_auth_source_seconds_total{source="staff"}`:                       "1.5",
		`starling_tls_certificate_expiry_timestamp_seconds{file="tls.crt"}`:        "1.8e+09",
		`starling_tls_certificate_warning_seconds{file="tls.crt"}`:                 "3600",
		`starling_auth_hashes_total`:                                               "3", // one of them to create the user
		`starling_lmtp_recipients_total{result="delivered"}`:                       "1",
		`starling_lmtp_recipients_total{result="refused"}`:                         "1",
		`starling_lmtp_messages_total`:                                             "1",
		`starling_tracker_mailboxes`:                                               "1",
		`starling_tracker_views`:                                                   "2",
		`starling_tracker_loads_total`:                                             "1",
		`starling_store_errors_total{kind="internal_error"}`:                       "0",
		`starling_lane_sent_total{peer="n2"}`:                                      "7",
		`starling_lane_sending{peer="n2"}`:                                         "1",
		`starling_feed_lag_seconds`:                                                "1.5",

		`starling_events_behind{group="webhook:crm",shard="eu"}`:         "4",
		`starling_events_dead_letters{group="webhook:crm",shard="eu"}`:   "2",
		`starling_events_paused{group="webhook:crm",shard="eu"}`:         "1",
		`starling_events_holding{group="webhook:crm",shard="eu"}`:        "1",
		`starling_events_handled_total{group="webhook:crm",shard="eu"}`:  "6",
		`starling_events_failures_total{group="webhook:crm",shard="eu"}`: "3",
		`starling_events_given_up_total{group="webhook:crm",shard="eu"}`: "1",

		`starling_upstream_up{upstream="dovecot"}`:                              "1",
		`starling_upstream_up{upstream="courier"}`:                              "0",
		`starling_upstream_users{upstream="dovecot"}`:                           "3",
		`starling_upstream_connections{state="watching",upstream="dovecot"}`:    "2",
		`starling_upstream_connects_total{result="refused",upstream="dovecot"}`: "5",
	})
	for _, name := range []string{"starling_imap_received_bytes_total", "starling_imap_sent_bytes_total", "starling_bus_published_total",
		"starling_store_writes_total", "starling_store_commit_seconds_count", `starling_store_errors_total{kind="does_not_exist"}`,
		"process_resident_memory_bytes", "go_goroutines"} {
		if got[name] == "" || got[name] == "0" {
			t.Errorf("%s is %q", name, got[name])
		}
	}
	if !strings.Contains(text, `starling_build_info{go="go`) || !strings.Contains(text, `version="v1.2.3"`) {
		t.Error("no build information")
	}
	for _, secret := range []string{"lovelace", "example.org", "127.0.0.1", "INBOX", "unheard", "xyzzy"} {
		if strings.Contains(strings.ToLower(text), strings.ToLower(secret)) {
			t.Errorf("the metrics contain %q", secret)
		}
	}

	two.say("DONE", "c OK")
	two.say("d UNSELECT", "d OK")
	three.say("z LOGOUT", "z OK")
	h.await(t, map[string]string{
		`starling_imap_connections{state="idle"}`:                           "0",
		`starling_imap_connections{state="authenticated"}`:                  "1",
		`starling_imap_command_seconds_count{command="logout",result="ok"}`: "1",
		`starling_tracker_views`:                                            "1",
	})
}

// TestTwoServers: two whole servers in one process have separate counts.
func TestTwoServers(t *testing.T) {
	a, b := newTestNode(t), newTestNode(t)
	a.dial(t).say("a NOOP", "a OK")
	first, _ := a.await(t, map[string]string{noop: "1"})
	second, _ := b.metrics(t)
	if second[noop] != "" {
		t.Errorf("%q NOOPs are counted on the second server", second[noop])
	}
	if first["starling_imap_accepted_total"] != "1" || second["starling_imap_accepted_total"] != "0" {
		t.Error("connections are counted on the wrong server")
	}
}

// families returns the names of all metrics of Starling, after each kind of event has happened.
func families(t *testing.T) (names []string, registry *prometheus.Registry) {
	t.Helper()
	h := newTestNode(t)
	h.dial(t).say("a NOOP", "a OK")
	h.await(t, map[string]string{noop: "1"})
	registry = prometheus.NewPedanticRegistry()
	registry.MustRegister(h.sources)
	list, err := registry.Gather()
	must(t, err)
	for _, f := range list {
		names = append(names, f.GetName())
	}
	return names, registry
}

// TestLint: names and types of the metrics follow the conventions of Prometheus.
func TestLint(t *testing.T) {
	_, registry := families(t)
	problems, err := testutil.GatherAndLint(registry)
	must(t, err)
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

// TestDocumented: the metrics named in the documentation exist. (TestLint checks that each metric has
// an explanation.)
func TestDocumented(t *testing.T) {
	known, _ := families(t)
	page := func(name string) string {
		b, err := os.ReadFile("../../../docs/" + name)
		must(t, err)
		return string(b)
	}
	text := page("guides/monitoring.md") + page("troubleshooting.md") +
		page("reference/status.md") + page("reference/store-faults.md")
	named := regexp.MustCompile(`starling_[a-z_]+[a-z]\b`).FindAllString(text, -1)
	if len(named) == 0 {
		t.Error("the documentation names no metric")
	}
	for _, n := range named {
		if !slices.Contains(known, strings.TrimSuffix(n, "_bucket")) {
			t.Errorf("the documentation has %s, but the server has no such metric", n)
		}
	}
}
