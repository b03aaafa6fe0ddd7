package node

import (
	"bufio"
	"context"
	"net"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// greeted connects an IMAP client, and reads its greeting.
func (s *testSite) greeted() {
	s.t.Helper()
	c, err := net.Dial("tcp", s.Addresses()[config.ProtocolIMAP])
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	s.must(c.SetDeadline(time.Now().Add(testTimeout)))
	_, err = bufio.NewReader(c).ReadString('\n')
	s.must(err)
}

// drainUntil drains the node, and interrupts that when the phase begins.
func (s *testSite) drainUntil(phase admin.DrainPhase, how admin.Drain) error {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	return s.drainer.Drain(ctx, how, func(step admin.DrainStep) {
		if step.Phase == phase {
			cancel()
		}
	})
}

// TestInterruptedDrain: it is no success. During the delay, it leaves the listeners open.
func TestInterruptedDrain(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	s.fails(s.drainUntil(admin.DrainDelay, admin.Drain{Delay: time.Hour, Group: 1, Every: time.Hour}), "interrupted")
	s.greeted()
	s.greeted()
	s.greeted()
	s.fails(s.drainUntil(admin.DrainBye, admin.Drain{Group: 1, Every: time.Hour}), "interrupted")
}

// TestAdmitFails: while a drain has not ended, if an address is taken, and after the stop.
func TestAdmitFails(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	address, err := testhost.FreeAddr() // no other test gets it while the listener is closed
	s.must(err)
	c := s.configure("")
	c.Listen[0].Address = address
	s.start(c, Options{})

	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	s.must(s.drainer.Drain(t.Context(), admin.Drain{Group: 1, Every: time.Millisecond}, func(step admin.DrainStep) {
		if step.Phase == admin.DrainDelay {
			s.failsWithKind(s.drainer.Admit(impatient), mailbox.Unavailable)
		}
	}))

	other, err := net.Listen("tcp", address)
	s.must(err)
	s.fails(s.drainer.Admit(t.Context()), "cannot listen on all addresses")
	s.must(other.Close())
	s.must(s.drainer.Admit(t.Context()))
	s.greeted()

	s.stop()
	s.fails(s.drainer.Admit(t.Context()), "the server is stopping")
}

func TestDrainOnStop(t *testing.T) {
	t.Parallel()
	for limit, want := range map[string]bool{"0s": false, "1m": true} {
		s := runSite(t, "server.drain_delay = '0s'\nserver.drain_on_stop = '"+limit+"'")
		s.stop()
		if s.lines.has(`"draining"`) != want {
			t.Errorf("drain_on_stop = %s: drained is %t", limit, !want)
		}
	}
}
