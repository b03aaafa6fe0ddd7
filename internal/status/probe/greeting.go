package probe

import (
	"bufio"
	"fmt"
	"net"
	"strings"
)

// checkGreeting returns an error with the server's text if it greets with BYE (RFC 9051 §7.1.5), which
// go-imap would drop. Otherwise the result replaces stream, and still has the greeting.
func checkGreeting(stream net.Conn) (net.Conn, error) {
	const bye = "* BYE"
	reader := bufio.NewReader(stream)
	start, err := reader.Peek(len(bye))
	if err != nil {
		return nil, fmt.Errorf("no greeting: %w", err)
	}
	if !strings.EqualFold(string(start), bye) {
		return bufferedConn{stream, reader}, nil
	}
	line, _ := reader.ReadSlice('\n') // a part of the line is good enough
	return nil, fmt.Errorf("the server refuses the connection: %q", strings.TrimSpace(string(line)))
}

// A bufferedConn is a connection from which bytes were read ahead.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

// Read implements net.Conn.
func (c bufferedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }
