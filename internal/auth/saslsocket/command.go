package saslsocket

import (
	"cmp"
	"encoding/base64"
	"net/netip"
	"strconv"
	"strings"
)

// maxLine is the length of the longest line, in bytes, as in the description of the protocol.
const maxLine = 16 << 10

// A command is one line from a mail server.
type command struct {
	verb string
	id   uint32 // of the login, for AUTH, CONT and CANCEL; unique in its connection

	// For AUTH only.
	mechanism string     // in upper case
	service   string     // such as smtp
	remote    netip.Addr // address of the mail client; zero if it is missing

	// response is the decoded SASL response of AUTH or CONT. For AUTH, nil means that there is
	// none.
	response []byte
	garbled  bool // the response is not base64
}

// A protocolError ends the connection. Its text never contains input, which may be a password.
type protocolError string

func (e protocolError) Error() string { return string(e) }

const (
	errTooLong  = protocolError("a line is too long")
	errFirst    = protocolError("VERSION must be the first command, and come only once")
	errVersion  = protocolError("another version of the protocol")
	errVerb     = protocolError("unknown command")
	errID       = protocolError("a command without the number of a login")
	errRepeated = protocolError("AUTH with the number of an unfinished login")
	errUnasked  = protocolError("CONT without a challenge")
)

// parse parses a line without its line end. Like all servers of this protocol, it ignores unknown
// parameters.
func parse(line string) (command, error) {
	verb, rest, _ := strings.Cut(line, "\t")
	c := command{verb: verb}
	switch verb {
	case "VERSION":
		if major, _, _ := strings.Cut(rest, "\t"); major != "1" {
			return c, errVersion
		}
		return c, nil
	case "CPID":
		return c, nil
	case "AUTH", "CONT", "CANCEL":
	default:
		return c, errVerb
	}
	number, rest, _ := strings.Cut(rest, "\t")
	id, err := strconv.ParseUint(number, 10, 32)
	if err != nil {
		return c, errID
	}
	c.id = uint32(id)
	switch verb {
	case "AUTH":
		c.parameters(rest)
	case "CONT":
		c.respond(cmp.Or(rest, "=")) // CONT always has a response
	}
	return c, nil
}

// parameters parses the part of an AUTH command after its number.
func (c *command) parameters(s string) {
	mechanism, s, _ := strings.Cut(s, "\t")
	c.mechanism = strings.ToUpper(mechanism) // Postfix passes it on as written by its client
	for s != "" {
		var parameter string
		parameter, s, _ = strings.Cut(s, "\t")
		switch name, value, _ := strings.Cut(parameter, "="); name {
		case "service":
			c.service = value
		case "rip":
			if a, err := netip.ParseAddr(value); err == nil {
				c.remote = a.Unmap()
			}
		case "resp":
			c.respond(value)
			return // always the last: a mail client cannot add parameters with a forged response
		}
	}
}

// respond decodes a response. Exim sends an empty parameter if its client has sent no response yet.
// An empty response is sent as "=" (RFC 4954 §4).
func (c *command) respond(s string) {
	switch s {
	case "":
	case "=":
		c.response = []byte{}
	default:
		var err error
		c.response, err = base64.StdEncoding.DecodeString(s)
		c.garbled = err != nil
	}
}

// escape makes a text fit for a parameter.
var escape = strings.NewReplacer("\x00", "\x010", "\x01", "\x011", "\t", "\x01t", "\r", "\x01r", "\n", "\x01l")
