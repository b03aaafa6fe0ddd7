package rawclient

import (
	"net/textproto"
	"slices"
	"strings"
)

// An LMTP client delivers messages, one after the other. The error for an unexpected reply is a
// *textproto.Error. A failed delivery leaves its transaction unfinished.
type LMTP struct{ *textproto.Conn }

const mailFrom = "MAIL FROM:<grace@example.org>"

// DialLMTP connects, reads the greeting, and sends LHLO.
func DialLMTP(address string) (*LMTP, error) {
	conn, err := textproto.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	c := &LMTP{conn}
	err = c.expect(220)
	if err == nil {
		err = c.Say(250, "LHLO client.example")
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// Deliver sends one message on a connection of its own.
func Deliver(address, message string, recipients ...string) error {
	c, err := DialLMTP(address)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Send(message, recipients...)
}

// Say sends a command, and expects a reply with this code.
func (c *LMTP) Say(code int, command string) error {
	if err := c.PrintfLine("%s", command); err != nil {
		return err
	}
	return c.expect(code)
}

// Send delivers a message whose lines end with CRLF. It stops at the first refusal.
func (c *LMTP) Send(message string, recipients ...string) error {
	if err := c.Say(250, mailFrom); err != nil {
		return err
	}
	for _, to := range recipients {
		if err := c.Say(250, "RCPT TO:<"+to+">"); err != nil {
			return err
		}
	}
	if err := c.Say(354, "DATA"); err != nil {
		return err
	}
	return c.sendData(message, len(recipients))
}

// SendPipelined is like Send, but sends the whole envelope at once, as Postfix does.
func (c *LMTP) SendPipelined(message, to string) error {
	if err := c.PrintfLine("%s\r\nRCPT TO:<%s>\r\nDATA", mailFrom, to); err != nil {
		return err
	}
	if err := c.expect(250, 250, 354); err != nil {
		return err
	}
	return c.sendData(message, 1)
}

func (c *LMTP) sendData(message string, recipients int) error {
	if err := c.PrintfLine("%s.", strings.ReplaceAll(message, "\r\n.", "\r\n..")); err != nil {
		return err
	}
	return c.expect(slices.Repeat([]int{250}, recipients)...)
}

// expect reads one reply for each code.
func (c *LMTP) expect(codes ...int) error {
	for _, code := range codes {
		if _, _, err := c.ReadResponse(code); err != nil {
			return err
		}
	}
	return nil
}
