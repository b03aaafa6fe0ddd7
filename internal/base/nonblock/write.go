package nonblock

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/starling-mail/starling/internal/base/rawio"
)

// probeWait is the time for a write that only looks for room in the socket's buffer.
const probeWait = 10 * time.Millisecond

// WriteSlowly writes p, and fails only if the receiver has taken nothing for about timeout; 0: never.
//
// A deadline alone would cut off slow receivers: Linux wakes a writer only when a third of the socket's
// buffer is free, which may be a megabyte.
func WriteSlowly(c net.Conn, p []byte, timeout time.Duration) (written int, err error) {
	written, err = rawio.TryWrite(c, p)
	if err != nil || written > 0 && written == len(p) {
		return written, err
	}
	if timeout <= 0 {
		n, err := c.Write(p[written:])
		return written + n, err
	}
	_, hasBuffer := c.(*net.TCPConn)
	wait := timeout
	for {
		if err := c.SetWriteDeadline(time.Now().Add(wait)); err != nil {
			return written, err
		}
		n, err := c.Write(p[written:])
		written += n
		switch {
		case !hasBuffer || !errors.Is(err, os.ErrDeadlineExceeded):
			return written, err
		case wait == timeout && wait != probeWait:
			wait = probeWait
		case n == 0:
			return written, err
		default:
			wait = timeout
		}
	}
}
