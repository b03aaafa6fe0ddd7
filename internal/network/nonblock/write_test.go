package nonblock

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A bufferedConn is a socket that, like Linux's, does not wake a blocked writer for a little room.
type bufferedConn struct {
	net.Conn
	room     []time.Time // when there is room for one further byte
	deadline time.Time
}

func (c *bufferedConn) SetWriteDeadline(deadline time.Time) error {
	c.deadline = deadline
	return nil
}

func (c *bufferedConn) Write(p []byte) (n int, err error) {
	for n < len(p) && len(c.room) > 0 && !c.room[0].After(time.Now()) {
		c.room = c.room[1:]
		n++
	}
	if n == len(p) {
		return n, nil
	}
	time.Sleep(time.Until(c.deadline))
	return n, os.ErrDeadlineExceeded
}

// TestWriteTimeout shows that the timeout counts from the receiver's last progress.
func TestWriteTimeout(t *testing.T) {
	const (
		timeout   = time.Minute
		tolerance = 2 * timeout / attempts
		size      = 4
	)
	tests := map[string][]time.Duration{
		"no room":                   nil,
		"room soon after the start": {time.Millisecond},
		"stops later":               {0, 30 * time.Second, 85 * time.Second},
		"slow but steady":           {50 * time.Second, 100 * time.Second, 159 * time.Second, 215 * time.Second},
	}
	for name, room := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := new(bufferedConn)
				start := time.Now()
				progress := start
				for _, after := range room {
					progress = start.Add(after)
					c.room = append(c.room, progress)
				}
				written, err := writeWhileAccepted(c, make([]byte, size), timeout)
				if written != len(room) {
					t.Fatalf("wrote %d bytes, want %d: %v", written, len(room), err)
				}
				if written == size {
					if err != nil {
						t.Error(err)
					}
					return
				}
				waited := time.Since(progress)
				if !errors.Is(err, os.ErrDeadlineExceeded) || waited < timeout || waited > timeout+tolerance {
					t.Errorf("%v after the last progress: %v; want a timeout after %v", waited, err, timeout)
				}
			})
		})
	}
}
