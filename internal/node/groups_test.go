package node

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestStoppingProxySendsWebhooks has an upload that ends only after the stop has begun.
func TestStoppingProxySendsWebhooks(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string]string{
		"without a store": `store.kind = "none"`,
		"with a watch":    fmt.Sprintf(`watch = [{ users = [%q], password = "correct horse" }]`, migrant),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var received atomic.Int32
			receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				received.Add(1)
			}))
			defer receiver.Close()
			backend := runSite(t, "")
			backend.addMigrant(migrant)
			const tables = `
				upstream = [{ name = "mail", address = %q, tls = "none", users = ["*"] }]
				[[webhook]]
				name = "crm"
				url = %q
				secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
				kinds = ["messages.added"]`
			s := runSite(t, keys+fmt.Sprintf(tables, backend.Addresses()[config.ProtocolIMAP], receiver.URL))
			if len(s.config.Load().Watches) > 0 {
				// The first poll takes mail from the second of the start for old.
				s.hint(migrant)
				testwait.Until(t, "the first poll", func() bool { return s.watches.Stats().Looks > 0 })
			}
			c := s.logInByIMAP(migrant, "correct horse")
			c.succeed(t, "SELECT INBOX")
			c.succeed(t, "APPEND INBOX {8+}\r\nA: b\r\n\r\n")
			testwait.Until(t, "the running node sends an event", func() bool { return received.Load() == 1 })

			fmt.Fprint(c, "a APPEND INBOX {8}\r\n")
			c.lineWith(t, "+ ")
			go s.stop()
			testwait.Until(t, "the stop begins", s.stopping.Load)
			fmt.Fprint(c, "A: c\r\n\r\n\r\n")
			c.lineWith(t, "a OK")
			c.Close()
			s.stop()

			if got := received.Load(); got != 2 {
				t.Errorf("the receiver got %d events, want 2", got)
			}
		})
	}
}

func memorySource(name string) mailstore.GroupSource {
	return mailstore.GroupSource{Name: name, Groups: memory.New(memory.Options{}).Open(memory.Node{})}
}

func ignoreEvents(context.Context, durable.Delivery) error { return nil }

func TestOnlyGroupsInPostgresAreHandedOver(t *testing.T) {
	const own = "index/" + routed.UpstreamSource
	all := []string{"index/store", own, "watch/store"}
	for kind, kept := range map[string][]string{
		config.StorePostgres: {own},
		config.StoreSQLite:   all,
	} {
		synctest.Test(t, func(t *testing.T) {
			site := &testSite{t: t}
			sources := []mailstore.GroupSource{memorySource("store"), memorySource(routed.UpstreamSource)}
			r := newGroupRunner(durable.Options{Sources: sources, Node: "n1"}, kind)
			wantLeases := func(when string, want []string) {
				synctest.Wait()
				var got []string
				for _, part := range r.Stats() {
					if part.Holding {
						got = append(got, part.Group+"/"+part.Source)
					}
				}
				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Errorf("%s, %s: got the leases %q, want %q", kind, when, got, want)
				}
			}
			lead := func(ctx context.Context) { <-ctx.Done() }
			site.must(r.Serve(durable.Group{Name: "index", Handle: ignoreEvents}))
			site.must(r.Serve(durable.Group{Name: "watch", Handle: ignoreEvents, Lead: lead}))
			wantLeases("at the start", all)
			site.must(r.handOver(t.Context()))
			wantLeases("after the handover", kept)
			site.must(r.close(t.Context()))
			wantLeases("at the end", nil)
		})
	}
}

func TestTimeForLastWebhooks(t *testing.T) {
	const crm = webhookGroup + "crm"
	for name, test := range map[string]struct {
		group       mailstore.Group
		limit, want time.Duration
	}{
		"a backlog":         {mailstore.Group{Name: crm, Behind: 1}, time.Hour, 3 * time.Second},
		"a shorter limit":   {mailstore.Group{Name: crm, Behind: 1}, time.Second, time.Second},
		"only dead letters": {mailstore.Group{Name: crm, Dead: 1}, time.Hour, 0},
		"a paused webhook":  {mailstore.Group{Name: crm, Behind: 1, Paused: true}, time.Hour, 0},
		"a removed webhook": {mailstore.Group{Name: webhookGroup + "old", Behind: 1}, time.Hour, 0},
		"another group":     {mailstore.Group{Name: "index", Behind: 1}, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			site := &testSite{t: t}
			source := memorySource(routed.UpstreamSource)
			source.Groups = listedGroups{Groups: source.Groups, list: []mailstore.Group{test.group}}
			c := config.Default()
			n := bareNode(c, zerolog.Nop())
			n.upstreams = new(upstream.Store)
			n.hooks = make([]*webhook.Hook, 1)
			n.watches = newWatches(n.eventStage, c)
			n.runner = newGroupRunner(durable.Options{Sources: []mailstore.GroupSource{source}, Node: "n1"}, config.StoreNone)
			site.must(n.runner.Serve(durable.Group{Name: crm, Handle: ignoreEvents}))
			site.must(n.runner.Serve(durable.Group{Name: "index", Handle: ignoreEvents}))
			limit, cancel := context.WithTimeout(t.Context(), test.limit)
			defer cancel()

			start := time.Now()
			err := n.finishGroups(limit)
			if took := time.Since(start); took != test.want {
				t.Errorf("%s: the stop took %v (%v), want %v", name, took, err, test.want)
			}
		})
	}
}
