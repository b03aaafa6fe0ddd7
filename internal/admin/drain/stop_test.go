package drain

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// An idleClient reports the time at which it is asked to leave.
type idleClient struct {
	frontend *frontend.Frontend
	left     chan<- time.Time
}

func (c *idleClient) Serve()             {}
func (c *idleClient) Remote() netip.Addr { return netip.IPv6Loopback() }
func (c *idleClient) Close() error       { return nil }

func (c *idleClient) Leave(frontend.Reason) {
	c.left <- time.Now()
	c.frontend.Exit(c)
}

// TestBeforeStop: a stop takes over a slow drain, accepts clients for half of its time, and then
// disconnects them one by one, fast enough for the other half.
func TestBeforeStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		const (
			limit   = 30 * time.Second
			clients = 3
			minGap  = 3 * time.Second
		)
		c := config.Default()
		c.Server.DrainOnStop = limit
		c.Server.DrainDelay = time.Hour
		c.Server.DrainGroup = 1
		c.Server.DrainEvery = 10 * time.Minute
		left := make(chan time.Time, clients)
		f := frontend.New(nil, frontend.Options{Public: true, Limits: frontend.Limits{Connections: clients}})
		open := func(*frontend.Conn) frontend.Client { return &idleClient{f, left} }
		d := New(Options{
			Config:     func() *config.Config { return c },
			Frontends:  f.Set(),
			RefuseMail: func(bool) {},
			Serve: func(ctx context.Context, l Listener) error {
				return f.Serve(ctx, l.Listener, frontend.Listener{Protocol: "imap", Open: open})
			},
		})
		listener := imaptest.NewListener()
		d.ServeListeners(t.Context(), []Listener{{Listener: listener}}, func(err error) { t.Error(err) })
		for range clients - 1 {
			listener.Connect()
		}
		slowDrain := make(chan error, 1)
		go func() { slowDrain <- d.Drain(t.Context(), d.DrainDefaults(), func(admin.DrainStep) {}) }()
		synctest.Wait()

		began := time.Now()
		time.AfterFunc(limit/2-time.Second, func() { listener.Connect() })
		d.BeforeStop()
		if took := time.Since(began); took >= limit || len(left) != clients {
			t.Fatalf("%d clients have left after %v, want %d within %v", len(left), took, clients, limit)
		}
		if <-slowDrain == nil {
			t.Error("the slow drain was not interrupted")
		}
		earliest := limit / 2
		for i := range clients {
			after := (<-left).Sub(began)
			if after < earliest {
				t.Errorf("client %d has left after %v, want at least %v", i, after, earliest)
			}
			earliest = after + minGap
		}
	})
}
