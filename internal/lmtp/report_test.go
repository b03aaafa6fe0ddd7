package lmtp

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-smtp"
)

// TestRouteLearnsResults: each recipient has a result, but a broken connection is reported once.
func TestRouteLearnsResults(t *testing.T) {
	for _, test := range []struct{ to, reply, want string }{
		{".", "250 saved\n451 4.3.0 no", "greeted began began ok 451"},
		{"RCPT", "451 4.3.0 no", "greeted began 451 began 451"},
		{".", "421 closing", "greeted began began broken"},
		{"greeting", "421 busy", "not-greeted"},
	} {
		events := make(chan string, 10)
		route := Route{
			Address: script(t, nil, map[string]string{test.to: test.reply}).address,
			Began:   func() { events <- "began" },
			Greeted: func(err error) { events <- map[bool]string{true: "greeted", false: "not-greeted"}[err == nil] },
			Result: func(err error) {
				refusal, refused := errors.AsType[*smtp.SMTPError](err)
				switch {
				case err == nil:
					events <- "ok"
				case refused:
					events <- fmt.Sprint(refusal.Code)
				default:
					events <- "broken"
				}
			},
		}
		d := forwardingTo(t, route).talk(t)
		d.send("LHLO x\r\nMAIL FROM:<>\r\nRCPT TO:<alice@example.org>\r\nRCPT TO:<carol@example.org>\r\n")
		d.expect("250 ")
		d.expect("250 ")
		if test.to == "." {
			d.expect("250 ")
			d.expect("250 ")
			d.send("DATA\r\n")
			d.expect("354 ")
			d.send("x\r\n.\r\n")
		}
		d.expect("")
		d.expect("451 ")
		var got []string
		for len(events) > 0 {
			got = append(got, <-events)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s to %s: %q, want %q", test.reply, test.to, got, test.want)
		}
	}
}
