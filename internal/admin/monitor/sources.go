package monitor

import (
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/proxy/oauth/grant"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
	"github.com/starling-mail/starling/internal/tracker"
)

// Sources has the functions that return the counts for the metrics. A function is nil if the node
// does not have that part.
type Sources struct {
	Version   string // of the program
	IMAP      func() imapserver.Stats
	LMTP      func() lmtp.Stats
	Auth      func() auth.Stats
	Bus       func() eventbus.Stats
	Trackers  func() tracker.Stats
	Store     func() mailstore.Stats
	Trouble   func() string // the method of mailstore.Operation
	Blobs     func() blob.Stats
	Cluster   func() cluster.Stats
	Upstreams func() []mailstore.UpstreamStats
	// Servers are those of backends with several, Voters tells which voters of the director
	// answer, and Relay has the counts of other protocols than IMAP.
	Servers func() []mailstore.UpstreamServer
	Voters  func() map[string]bool
	Relay   func() []passthrough.Stats
	// Differences is the number of settings for pools that other nodes have with other values.
	Differences func() int

	Search  func() search.Stats
	Groups  func() []Group // the state of the durable groups in the store
	Durable func() []durable.Stats
	Push    func() map[push.Outcome]uint64
	Watches func() Watches
	Hint    func(user string) // gets the hints that are sent to /hint

	AuthSources  func() []auth.SourceStats // counts of each source of users outside of the store
	Certificates func() []Certificate      // the server's TLS certificates
	Backup       func() mailstore.BackupState
	Status       func() status.Report
	Grants       func() []grant.Count
	Responses    func() []Responses // of the servers of backends
}

// prefix begins the names of all metrics of Starling.
const prefix = "starling_"

// Describe implements prometheus.Collector. It sends nothing, since the set of metrics changes at
// run time. The registry checks them at each collection instead.
func (Sources) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (s Sources) Collect(ch chan<- prometheus.Metric) {
	e := emitter(ch)
	e.gauge("build_info", "Versions of the program and of Go; always 1.", 1, "version", s.Version, "go", runtime.Version())
	collect(e, s.Status, collectStatus)
	collect(e, s.IMAP, collectIMAP)
	collect(e, s.LMTP, collectLMTP)
	collect(e, s.Auth, collectAuth)
	collect(e, s.AuthSources, collectAuthSources)
	collect(e, s.Certificates, collectCertificates)
	collect(e, s.Backup, collectBackup)
	collect(e, s.Bus, collectBus)
	collect(e, s.Trackers, collectTrackers)
	collect(e, s.Store, collectStore)
	collect(e, s.Trouble, collectTrouble)
	collect(e, s.Blobs, collectBlobs)
	collect(e, s.Cluster, collectCluster)
	collect(e, s.Upstreams, collectUpstreams)
	collect(e, s.Servers, collectServers)
	collect(e, s.Responses, collectResponses)
	collect(e, s.Grants, collectGrants)
	collect(e, s.Voters, collectVoters)
	collect(e, s.Differences, collectDifferences)
	collect(e, s.Relay, collectPassthrough)
	collect(e, s.Search, collectSearch)
	collect(e, s.Groups, collectGroups)
	collect(e, s.Durable, collectDurable)
	collect(e, s.Push, collectPush)
	collect(e, s.Watches, collectWatches)
}

// collect emits the metrics of one source, if the node has it.
func collect[T any](e emitter, source func() T, emit func(emitter, T)) {
	if source != nil {
		emit(e, source())
	}
}

// An emitter sends metrics. Its methods take labels as names and values in turn. All metrics with
// the same name must have the same label names.
type emitter chan<- prometheus.Metric

func (e emitter) counter(name, help string, value uint64, labels ...string) {
	e.send(name, help, prometheus.CounterValue, float64(value), labels)
}

// spent emits a counter of seconds.
func (e emitter) spent(name, help string, value time.Duration, labels ...string) {
	e.send(name, help, prometheus.CounterValue, value.Seconds(), labels)
}

func (e emitter) gauge(name, help string, value float64, labels ...string) {
	e.send(name, help, prometheus.GaugeValue, value, labels)
}

// boolean emits a gauge: 1 for true, 0 for false.
func (e emitter) boolean(name, help string, value bool, labels ...string) {
	v := 0.0
	if value {
		v = 1
	}
	e.gauge(name, help, v, labels...)
}

func (e emitter) send(name, help string, kind prometheus.ValueType, value float64, labels []string) {
	names, values := split(labels)
	e <- prometheus.MustNewConstMetric(prometheus.NewDesc(prefix+name, help, names, nil), kind, value, values...)
}

func (e emitter) histogram(name, help string, h latency.Snapshot, labels ...string) {
	names, values := split(labels)
	buckets := make(map[float64]uint64)
	h.Cumulative(func(bound time.Duration, n uint64) { buckets[bound.Seconds()] = n })
	desc := prometheus.NewDesc(prefix+name, help, names, nil)
	e <- prometheus.MustNewConstHistogram(desc, h.Count(), h.Sum.Seconds(), buckets, values...)
}

// split separates the names of labels from their values. It removes invalid UTF-8 from the values,
// since the registry would refuse it. Starling's own names are always valid.
func split(labels []string) (names, values []string) {
	for i := 0; i+1 < len(labels); i += 2 {
		names = append(names, labels[i])
		values = append(values, strings.ToValidUTF8(labels[i+1], ""))
	}
	return names, values
}
