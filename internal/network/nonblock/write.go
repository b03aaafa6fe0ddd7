package nonblock

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/starling-mail/starling/internal/network/rawio"
)

// attempts is how often a blocked write looks for room in the socket's buffer within its timeout.
const attempts = 10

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
	if _, hasBuffer := c.(*net.TCPConn); !hasBuffer {
		n, err := writeWithin(c, p[written:], timeout)
		return written + n, err
	}
	n, err := writeWhileAccepted(c, p[written:], timeout)
	return written + n, err
}

// writeWhileAccepted writes p in short attempts, until those of a whole timeout have found no room.
func writeWhileAccepted(c net.Conn, p []byte, timeout time.Duration) (written int, err error) {
	failed := 0
	for failed < attempts {
		var n int
		n, err = writeWithin(c, p[written:], timeout/attempts)
		written += n
		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return written, err
		case n > 0:
			failed = 0
		default:
			failed++
		}
	}
	return written, err
}

func writeWithin(c net.Conn, p []byte, timeout time.Duration) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return 0, err
	}
	return c.Write(p)
}
