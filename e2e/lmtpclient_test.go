package e2e

import (
	"net/textproto"
	"strings"
	"testing"
)

// An lmtpClient delivers messages to the test's user, one after the other.
type lmtpClient struct{ *textproto.Conn }

func dialLMTP(addr string) (*lmtpClient, error) {
	c, err := textproto.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	l := &lmtpClient{c}
	if _, _, err = c.ReadResponse(220); err == nil {
		err = l.say(250, "LHLO e2e.example")
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return l, nil
}

// deliver delivers one message. It returns an error unless the server accepts it.
func (l *lmtpClient) deliver(text string) error { return l.deliverTo(user, text) }

// deliverTo is deliver for any recipient.
func (l *lmtpClient) deliverTo(user, text string) error {
	for _, step := range []struct {
		code    int
		command string
	}{
		{250, "MAIL FROM:<grace@example.org>"},
		{250, "RCPT TO:<" + user + ">"},
		{354, "DATA"},
		{250, strings.ReplaceAll(text, "\r\n.", "\r\n..") + "."},
	} {
		if err := l.say(step.code, step.command); err != nil {
			return err
		}
	}
	return nil
}

// say sends a command and expects a reply with this code.
func (l *lmtpClient) say(code int, command string) error {
	if err := l.PrintfLine("%s", command); err != nil {
		return err
	}
	_, _, err := l.ReadResponse(code)
	return err
}

func deliverAt(t *testing.T, addr, to, text string) {
	t.Helper()
	l, err := dialLMTP(addr)
	if err == nil {
		defer l.Close()
		err = l.deliverTo(to, text)
	}
	if err != nil {
		t.Fatal(err)
	}
}
