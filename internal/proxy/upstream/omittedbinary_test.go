package upstream

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/mailbox"
)

// TestOmittedBinary: only an intact answer that lacks nothing but BINARY means an unknown encoding.
func TestOmittedBinary(t *testing.T) {
	const empty, decoded = "* 1 FETCH (UID 1)\n", "* 2 FETCH (UID 2 BINARY[2] \"x\")\n"
	const undecodable, unreadable, none = mailbox.Cannot, mailbox.Unavailable, mailbox.Other
	for name, test := range map[string]struct {
		items, sent, existing string
		want                  mailbox.Kind
	}{
		"section":            {"BINARY.PEEK[2]", empty + decoded, "1", undecodable},
		"size":               {"BINARY.SIZE[2]", empty, "1", undecodable},
		"one of two":         {"(BINARY[1] BINARY[2])", "* 1 FETCH (UID 1 BINARY[1] \"x\")\n", "1", undecodable},
		"beside other items": {"(RFC822.SIZE BINARY[2])", "* 1 FETCH (UID 1 RFC822.SIZE 5)\n", "1", undecodable},
		"BODY is missing":    {"(BODY[1] BINARY[2])", empty, "1", unreadable},
		"no response":        {"BINARY[2]", decoded, "1", unreadable},
		"damaged response":   {"BINARY[2]", "* 1 FETCH (UID 1 BINARY[2] \"a\" b\")\n", "1", unreadable},
		"refused":            {"BINARY[2]", empty + "$ NO I/O error\n", "1", unreadable},
		"another unreadable": {"BINARY[2]", empty, "1 2", unreadable},
		"expunged":           {"BINARY[2]", empty + decoded, "", none},
	} {
		t.Run(name, func(t *testing.T) {
			s := messageServer(replying(map[string]string{
				"UID FETCH":  test.sent,
				"UID SEARCH": "* SEARCH " + test.existing + "\n",
			}))
			_, err := s.read(t).fetch(uidSet(1, 2), test.items)
			if mailbox.KindOf(err) != test.want || errors.Is(err, message.ErrUnknownEncoding) != (test.want == undecodable) {
				t.Errorf("error %v", err)
			}
		})
	}
}
