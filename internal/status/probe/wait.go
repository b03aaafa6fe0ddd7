package probe

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/emersion/go-imap"
	idle "github.com/emersion/go-imap-idle"
	"github.com/emersion/go-imap/responses"
)

// A waiting is a connection that waits for reports: in IDLE, or polling if the server has no IDLE.
// The connection cannot be used for anything else until the method end returns.
type waiting struct {
	c    *conn
	stop chan struct{}
	done chan struct{} // closed when the goroutine has ended
	err  error         // valid once done is closed
}

// wait makes the connection wait for reports. It returns as soon as the server has accepted IDLE,
// or immediately if the server has no IDLE.
func (c *conn) wait() (*waiting, error) {
	w := &waiting{c: c, stop: make(chan struct{}), done: make(chan struct{})}
	if !c.idles {
		go func() {
			defer close(w.done)
			w.err = w.poll()
		}()
		return w, nil
	}
	h := &idling{RepliesCh: make(chan []byte, 1), Stop: w.stop, began: make(chan struct{})}
	go func() {
		defer close(w.done)
		w.err = c.execute(new(idle.Command), h)
	}()
	err := c.guard(func() error {
		select {
		case <-h.began:
			return nil
		case <-w.done:
			return w.ended()
		}
	})
	if err != nil {
		close(w.stop)
		return nil, err
	}
	return w, nil
}

// An idling is a running IDLE.
type idling struct {
	idle.Response
	once  sync.Once
	began chan struct{} // closed by the server's "+"
}

var _ responses.Replier = (*idling)(nil)

// Handle implements responses.Handler.
func (h *idling) Handle(resp imap.Resp) error {
	if _, ok := resp.(*imap.ContinuationReq); ok {
		h.once.Do(func() { close(h.began) })
	}
	return h.Response.Handle(resp)
}

func (w *waiting) poll() error {
	for tick := time.Tick(w.c.poll); ; {
		select {
		case <-tick:
			if err := w.c.noop(); err != nil {
				return err
			}
		case <-w.stop:
			return nil
		}
	}
}

// until waits until the server reports a change of kind k, and returns the time of the report. It
// returns zero if there is no report by the deadline.
func (w *waiting) until(ctx context.Context, k Kind, deadline time.Time) (time.Time, error) {
	for late := time.After(time.Until(deadline)); ; {
		if at := w.c.view.at(k); !at.IsZero() {
			return at, nil
		}
		select {
		case <-w.c.view.news:
		case <-late:
			return w.c.view.at(k), nil
		case <-w.done:
			return time.Time{}, w.ended()
		case <-ctx.Done():
			return time.Time{}, context.Cause(ctx)
		}
	}
}

// ended returns why the waiting ended early.
func (w *waiting) ended() error {
	if w.err == nil {
		return errors.New(w.c.node.Name + ": the server ended IDLE by itself")
	}
	return w.err
}

// end stops the waiting. Then the connection can be used again.
func (w *waiting) end() error {
	close(w.stop)
	return w.c.guard(func() error {
		<-w.done
		return w.err
	})
}
