package sqlite

import (
	"context"
	"testing"
	"time"
)

// TestLeaseOfAnother: if LeaseGroup fails before its transaction has begun, it must not end the
// lease that another holder has received meanwhile.
func TestLeaseOfAnother(t *testing.T) {
	t.Parallel()
	s := open(t, Options{})
	resume, ended := pauseWriter(t, s), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, err := s.LeaseGroup(ctx, "index", "slow", time.Hour)
		if err == nil {
			t.Error("LeaseGroup succeeded although its context had ended")
		}
		close(ended)
	}()
	waitFor(t, func() bool { return len(s.writer.queue) > 0 })
	s.leases.give("index", "fast", time.Hour, 0)
	cancel()
	<-ended
	if holder, _ := s.leases.holder("index"); holder != "fast" {
		t.Errorf("the holder is %q, want fast", holder)
	}
	resume()
}
