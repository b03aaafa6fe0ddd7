package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestOverflowOfListener: the listener, the status and the metrics all learn of it.
func TestOverflowOfListener(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.start(s.configure("eventbus.queue_limit = 1"), Options{Listeners: true})
	var lost atomic.Bool
	l := &eventbus.Listener{
		Name:   "index",
		Scope:  eventbus.Cluster,
		Handle: func([]mailbox.Event) error { return nil },
		Lost:   func() { lost.Store(true) },
	}
	_, err := s.Listen(t.Context(), l, "", "")
	s.must(err)
	delivery := mailbox.Event{Kind: mailbox.EventDelivered, Delivery: new(mailbox.Delivery)}
	s.bus.Receive([]mailbox.Event{delivery, delivery})
	testwait.Until(t, "Lost is called", lost.Load)
	awaitProblem(t, s.Server, "listener_failing index")
	if got := s.metricSources().Bus().Lost - s.bus.Stats().Lost; got != 2 {
		t.Errorf("the metrics count %d lost events", got)
	}
}

// TestSettingsReachListeners has a synchronous listener that hangs in a write when the stop begins.
func TestSettingsReachListeners(t *testing.T) {
	const grace = 30 * time.Second
	for keys, want := range map[string]struct{ write, stop time.Duration }{
		"":                               {grace, grace},
		`eventbus.delivery = "async"`:    {0, grace},
		`server.grace_period = "1m"`:     {time.Minute, time.Minute},
		`server.shutdown_timeout = "1s"`: {time.Second, time.Second},
	} {
		c := newTestSite(t).configure(keys)
		synctest.Test(t, func(t *testing.T) {
			s := &Server{Node: bareNode(c, zerolog.Nop())}
			s.ownListeners = true
			l := &eventbus.Listener{Scope: eventbus.Local, Delivery: eventbus.Sync}
			l.Handle = func([]mailbox.Event) error {
				<-t.Context().Done()
				return nil
			}
			_, listenErr := s.Listen(t.Context(), l, "", "")
			start := time.Now()
			s.limitListeners()
			s.publishWrite([]mailbox.Event{{Kind: mailbox.EventCreated}})
			write := time.Since(start)
			err := errors.Join(listenErr, s.Close())
			if stop := time.Since(start); err != nil || write != want.write || stop != want.stop {
				t.Errorf("%q: the write took %v, and the stop %v: %v", keys, write, stop, err)
			}
		})
	}
}

// TestListenersShareTimeOfShutdown: their limit begins with that of the clients, and not only in Close.
func TestListenersShareTimeOfShutdown(t *testing.T) {
	t.Parallel()
	c := load(t, "")
	c.Server.GracePeriod = time.Millisecond
	s, _ := startQuiet(t, c)
	l := &eventbus.Listener{Scope: eventbus.Local, Delivery: eventbus.Sync}
	l.Handle = func([]mailbox.Event) error {
		<-t.Context().Done()
		return nil
	}
	_, listenErr := s.Listen(t.Context(), l, "", "")
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := errors.Join(listenErr, s.Run(stopped, nil)); err != nil {
		t.Fatal(err)
	}
	var released atomic.Bool
	go func() {
		s.eventListeners.PublishWrite([]mailbox.Event{{Kind: mailbox.EventCreated}})
		released.Store(true)
	}()
	testwait.Until(t, "the listener no longer holds a write", released.Load)
}

// TestSettingsReachBus: they also apply to Starling's own listeners.
func TestSettingsReachBus(t *testing.T) {
	t.Parallel()
	c := newTestSite(t).configure(`eventbus = { delivery = "async", queue_limit = 1 }`)
	b := newBase(c, zerolog.Nop())
	defer b.bus.Close(t.Context())
	b.subscribe("own", eventbus.Sync, func([]mailbox.Event) {}, nil)
	b.bus.Publish([]mailbox.Event{{Kind: mailbox.EventCreated}, {Kind: mailbox.EventDeleted}})
	if b.bus.Stats().Lost == 0 {
		t.Error("two events have not overflowed a queue for one")
	}
}

// TestFailingListenerOnPostgres: it runs before the write returns, and its error is logged.
func TestFailingListenerOnPostgres(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log siteLog
		c := config.Default()
		s := &Server{Node: bareNode(c, zerolog.New(&log))}
		s.ownListeners = true
		defer s.Close()
		l := &eventbus.Listener{Name: "index", Scope: eventbus.Local, Delivery: eventbus.Sync}
		l.Handle = func([]mailbox.Event) error {
			time.Sleep(time.Second)
			return errors.New("no room")
		}
		if _, err := s.Listen(t.Context(), l, "", ""); err != nil {
			t.Fatal(err)
		}
		o := storeOpener{base: s.base}.postgresOptions(c, "", nil)
		o.Publish([]mailbox.Event{{Kind: mailbox.EventCreated}})
		if !log.hasLine("index", "no room") {
			t.Error("the log lacks the listener's error")
		}
	})
}

// TestListenerBesidePlainNode: a node without listeners publishes its deliveries for those of another one,
// with the configured mode, lanes and codec.
func TestListenerBesidePlainNode(t *testing.T) {
	t.Parallel()
	type transport struct {
		codec     string // empty without a stream
		selective bool
	}
	for setting, want := range map[string]transport{
		`codec = "json"`:        {codec: "json"},
		`mode = "interest"`:     {codec: "msgpack", selective: true},
		`lanes = ["broadcast"]`: {},
	} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			backend, key := startFakeBackend(t, "127.0.0.1", "0"), cluster.NewKey()
			run := func(name string, o Options, join ...string) *testSite {
				const keys = `store.kind = "none"
					listen = [{ address = "127.0.0.1:0", protocol = "lmtp" }]
					upstream = [{ name = "mail", address = %q, lmtp = ":%s", tls = "none", users = ["*"] }]
					cluster = { enabled = true, gossip = "127.0.0.1:0", stream = "127.0.0.1:0", keys_file = "keys", name = %q, join = %q, %s }`
				s := newTestSite(t)
				s.write("keys", key.String())
				return s.start(s.configureInstead(fmt.Sprintf(keys, backend.imap, backend.lmtpPort(), name, join, setting)), o)
			}
			program := run("program", Options{Listeners: true})
			var heard atomic.Bool
			l := &eventbus.Listener{Scope: eventbus.Account}
			l.Handle = func([]mailbox.Event) error {
				heard.Store(true)
				return nil
			}
			_, err := program.Listen(t.Context(), l, "user1", "")
			program.must(err)

			plain := run("plain", Options{}, program.member.GossipAddress().String())
			testwait.Until(t, "the plain node knows of the listener", plain.hasListeners)
			testwait.Until(t, fmt.Sprintf("the transport is %+v", want), func() bool {
				var got transport
				for _, m := range plain.describeCluster().Members {
					if m.Sending {
						got = transport{m.Codec, m.Selective}
					}
				}
				return got == want
			})
			testwait.Until(t, "the listener hears of a delivery", func() bool {
				plain.sendMail("user1") // repeatedly, since gossip may lose events
				return heard.Load()
			})
			if want.codec == "" && program.describeCluster().Gossip.Received == 0 {
				t.Error("the event has not come by gossip")
			}
		})
	}
}

// TestRestartIsReportedOnlyToProgram: Starling's own listeners would reload all mailboxes at once.
func TestRestartIsReportedOnlyToProgram(t *testing.T) {
	t.Parallel()
	key := cluster.NewKey()
	run := func(name string, o Options, join ...string) *testSite {
		const keys = `store.kind = "none"
			upstream = [{ name = "mail", address = "127.0.0.1:1", users = ["*"] }]
			cluster = { enabled = true, gossip = "127.0.0.1:0", stream = "127.0.0.1:0", keys_file = "keys", name = %q, join = %q }`
		s := newTestSite(t)
		s.write("keys", key.String())
		return s.start(s.configure(fmt.Sprintf(keys, name, join)), o)
	}
	program := run("program", Options{Listeners: true})
	listen := func(scope eventbus.Scope) *atomic.Bool {
		told := new(atomic.Bool)
		l := &eventbus.Listener{
			Scope:  scope,
			Handle: func([]mailbox.Event) error { return nil },
			Lost:   func() { told.Store(true) },
		}
		_, err := program.Listen(t.Context(), l, "", "")
		program.must(err)
		return told
	}
	toldLocal := listen(eventbus.Local)
	toldCluster := listen(eventbus.Cluster)
	var toldOwn atomic.Bool
	program.subscribe("own", eventbus.Sync, func([]mailbox.Event) {}, func() { toldOwn.Store(true) })

	seed := program.member.GossipAddress().String()
	other := run("other", Options{}, seed)
	testwait.Until(t, "the other node has a stream", func() bool {
		peers := program.member.Stats().Peers
		return len(peers) == 1 && peers[0].Receiving
	})
	other.stop()
	run("other", Options{}, seed)
	testwait.Until(t, "the program is told of the loss", toldCluster.Load)
	program.stop() // waits for all listeners
	if toldLocal.Load() {
		t.Error("a listener for local events was told of the loss")
	}
	if toldOwn.Load() {
		t.Error("a listener of Starling was told of the loss")
	}
}

// TestShutdownWaitsForEvents: the event of a MOVE needs a resync, which takes longer here than Close would wait.
func TestShutdownWaitsForEvents(t *testing.T) {
	testhost.SkipUnlessThorough(t) // each round trip takes three seconds
	t.Parallel()
	backend := runSite(t, "")
	backend.addMigrant(migrant)
	direct := backend.logInByIMAP(migrant, "correct horse")
	direct.succeed(t, "CREATE Done")
	direct.succeed(t, "APPEND INBOX {8+}\r\nA: b\r\n\r\n")
	link, err := netproxy.Listen("127.0.0.1", backend.Addresses()[config.ProtocolIMAP], netproxy.Faults{})
	backend.must(err)
	defer link.Close()

	const keys = `store.kind = "none"
		server.grace_period = "5m"
		upstream = [{ name = "mail", address = %q, tls = "none", users = ["*"], check_timeout = "1m" }]`
	s := newTestSite(t)
	s.start(s.configure(fmt.Sprintf(keys, link.Addr())), Options{Listeners: true})
	var heard atomic.Bool
	l := &eventbus.Listener{Scope: eventbus.Local}
	l.Handle = func(events []mailbox.Event) error {
		for _, e := range events {
			if e.Change != nil && len(e.Change.Expunged) > 0 {
				heard.Store(true)
			}
		}
		return nil
	}
	_, err = s.Listen(t.Context(), l, "", "")
	s.must(err)

	c := s.logInByIMAP(migrant, "correct horse")
	c.succeed(t, "SELECT INBOX")
	link.SetDelay(1500 * time.Millisecond)
	c.succeed(t, "UID MOVE 1 Done")
	c.Close()
	s.stop()
	if !heard.Load() || s.lines.has("may miss the last changes") {
		t.Errorf("the shutdown has not waited; the listener has the event: %t", heard.Load())
	}
}
