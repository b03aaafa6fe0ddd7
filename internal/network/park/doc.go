// Package park keeps idle connections without a goroutine or a buffer for each.
//
// An IMAP connection is idle nearly all its life. While it is active, one goroutine owns it. When
// no more input comes, the owner releases its buffers, calls [Spot.Park] and returns. Three events
// wake the connection: input or a hang-up from the client, a call of [Spot.Wake], and the deadline
// given to Park. Each wake-up makes exactly one goroutine the owner of the connection, until it
// parks the connection again.
//
// # The owner's loop
//
//	func (c *conn) run(why park.Reason) { // given to Lot.Spot as wake
//		buf := pool.Get()
//		for {
//			c.spot.SetReadDeadline(time.Now().Add(linger))
//			n, err := c.spot.Read(buf)
//			if errors.Is(err, os.ErrDeadlineExceeded) {
//				break // no input left, not even in the buffer of a tls.Conn
//			}
//			... handle the input; on any other error close spot, then the connection, and return
//		}
//		pool.Put(buf)
//		c.spot.Park(deadline)
//	}
//
// With TLS, the owner must read until the deadline before it parks. A tls.Conn may hold records
// that it has already read from the socket, and a poller does not see them. After some input was
// read, a deadline in the past suffices: then Read returns all records that the tls.Conn holds,
// without waiting. Such a Read takes nothing more from the socket, but Park notices input there. An
// owner that was Woken or Expired and has read nothing may park again immediately.
//
// An owner that never waits may run on the poller's goroutine instead, see [Spot.SetPrompt].
//
// # Two ways to wait
//
// On Linux, the Lot watches sockets with its own epoll set. Each Park arms the socket for one
// event. The descriptor is in the runtime's poller as well, which does no harm. For all other
// connections, a goroutine blocks in Read: on other systems, for fake connections in tests, and for
// streams that must never see a timeout, such as DEFLATE. This goroutine stays in Read during other
// wake-ups and is the only reader of the stream. So owners read from the Spot, not from the
// connection. Except for the memory that they need, the two ways do not differ.
//
// The poller starts with the first socket. So a Lot with only fake connections works in a
// testing/synctest bubble.
//
// # Connections to backends
//
// They are parked too while they wait in IDLE (StartIdle of package internal/proxy/imapclient). Each
// backend has its own Lot.
package park
