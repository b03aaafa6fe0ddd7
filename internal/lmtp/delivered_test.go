package lmtp

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
)

// TestOnlyDeliveriesAreReported: a server may refuse single recipients after the message (RFC 2033 §4.2).
func TestOnlyDeliveriesAreReported(t *testing.T) {
	p := spooler{maxMessage: 100}
	text, err := p.receive(strings.NewReader("Subject: hi\r\n\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	defer text.Close()
	var got []string
	recipients := []recipient{{address: "local"}, {address: "unobserved", route: new(Route)}}
	for _, address := range []string{"ada", "full", "bob"} {
		delivered := func(_ int64, summarize func() (message.Summary, error)) {
			summary, _ := summarize()
			got = append(got, address+" "+summary.Subject)
		}
		recipients = append(recipients, recipient{address: address, route: &Route{Delivered: delivered}})
	}
	reportDeliveries(text, recipients, map[string]error{"full": errors.New("over quota")})
	if want := []string{"ada hi", "bob hi"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDeliveryIsReportedAfterTheAnswer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	serveOn(t, ln, nil)
	for to, want := range map[string]bool{"alice": true, "full": false} {
		reported := false
		delivered := func(int64, func() (message.Summary, error)) { reported = true }
		s := forwardingTo(t, Route{Address: ln.Addr().String(), Delivered: delivered})
		err := s.Deliver(t.Context(), to, "", strings.NewReader(testMail))
		if (err == nil) != want || reported != want {
			t.Errorf("%s: got %v, reported as delivered: %t", to, err, reported)
		}
	}
}

// TestSlowEventsDelayTheReplyOnce: the limit is for the message, not for each recipient.
func TestSlowEventsDelayTheReplyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := spooler{maxMessage: 100}
		text, err := p.receive(strings.NewReader("Subject: hi\r\n\r\n"))
		if err != nil {
			t.Fatal(err)
		}
		defer text.Close()
		route := &Route{
			Delivered: func(int64, func() (message.Summary, error)) {},
			Flush:     func(ctx context.Context) { <-ctx.Done() },
		}
		began := time.Now()
		reportDeliveries(text, []recipient{{address: "ada", route: route}, {address: "bob", route: route}}, nil)
		if took := time.Since(began); took != time.Second {
			t.Errorf("the reply has waited %v", took)
		}
	})
}
