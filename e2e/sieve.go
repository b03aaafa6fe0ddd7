//go:build unix

package e2e

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/emersion/go-smtp"
)

// A SieveFilter has the addresses of a server that filters mail.
type SieveFilter struct {
	LMTP, Sieve, POP3 string // host:port
	To                string // the recipient; "": the test's user
}

// Deliver delivers a message to the user of the tests, as Postfix does.
func (f SieveFilter) Deliver(t *testing.T, subject, header string) {
	t.Helper()
	if err := f.TryDeliver(subject, header); err != nil {
		t.Fatal(err)
	}
}

// TryDeliver is like Deliver, but returns the server's refusal.
func (f SieveFilter) TryDeliver(subject, header string) error {
	nc, err := net.Dial("tcp", f.LMTP)
	if err != nil {
		return err
	}
	c := smtp.NewClientLMTP(nc)
	defer c.Close()
	if err := errors.Join(c.Mail("grace@example.net", nil), c.Rcpt(cmp.Or(f.To, User), nil)); err != nil {
		return err
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "From: grace@example.net\r\nTo: %s\r\nMessage-ID: <%x@example.net>\r\n%sSubject: %s\r\n\r\nText\r\n", User, subject, header, subject)
	return errors.Join(err, w.Close())
}

// POP3 logs in and returns the answer to a command.
func POP3(t *testing.T, addr, command string) (answer string) {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	r := bufio.NewReader(nc)
	for _, line := range []string{"", "USER " + User + "\r\n", "PASS " + Password + "\r\n", command + "\r\n"} {
		io.WriteString(nc, line)
		if answer, err = r.ReadString('\n'); err != nil || !strings.HasPrefix(answer, "+OK") {
			t.Fatalf("%.5q: %q, %v", line, answer, err)
		}
	}
	return answer
}
