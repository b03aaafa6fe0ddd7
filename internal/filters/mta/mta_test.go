package mta

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
)

const (
	ann  = "ann@example.com"
	text = "Subject: hello\r\n\r\ntext\r\n"
)

func newClient(t *testing.T) (*Client, *smtpsink.Sink) {
	sink := smtpsink.New(t)
	return &Client{Address: "mta:25", Hostname: "mx.example.org", Dial: sink.Dial}, sink
}

// send returns the first error.
func send(ctx context.Context, c *Client, budget *Budget, e Envelope, text string) *Error {
	tx := c.Begin(ctx, budget, e)
	defer tx.Close()
	if len(tx.Refused) > 0 {
		return tx.Refused[0].Err
	}
	return tx.Send(ctx, strings.NewReader(text))
}

func sendTo(t *testing.T, c *Client, to string) *Error {
	return send(t.Context(), c, new(Budget), Envelope{To: []string{to}, User: "bob"}, text)
}

func TestTextKeepsItsBytes(t *testing.T) {
	c, sink := newClient(t)
	text := ".\r\n..\r\ntwo\r\r\nGr\xfc\xdfe\r\n" + strings.Repeat(".", 10_000) + "\r\n"
	err := send(t.Context(), c, new(Budget), Envelope{From: `"a b"@example.net`, To: []string{ann}}, text)
	got := sink.Take()
	if err != nil || len(got) != 1 || got[0].Text != text || got[0].From != `"a b"@example.net` || got[0].Parameters != "BODY=8BITMIME" {
		t.Errorf("%v, %.200q", err, got)
	}
}

func TestUTF8(t *testing.T) {
	const zoe = "zoë@example.com"
	for _, c := range []struct {
		offered  bool
		envelope Envelope
		accepted []string
		declared bool
	}{
		{true, Envelope{To: []string{ann}}, []string{ann}, false},
		{true, Envelope{To: []string{ann}, UTF8: true}, []string{ann}, true},
		{true, Envelope{To: []string{ann, zoe}}, []string{ann, zoe}, true},
		{true, Envelope{From: zoe, To: []string{ann}}, []string{ann}, true},
		{false, Envelope{To: []string{ann}, UTF8: true}, []string{ann}, false},
		{false, Envelope{To: []string{zoe, ann}}, []string{ann}, false},
		{false, Envelope{From: zoe, To: []string{ann}}, nil, false},
	} {
		client, sink := newClient(t)
		if !c.offered {
			sink.Reply(smtpsink.Hello, "250 SMTPUTF8") // this is the MTA's name
		}
		tx := client.Begin(t.Context(), new(Budget), c.envelope)
		declared := false
		if len(tx.Accepted) > 0 && tx.Send(t.Context(), strings.NewReader(text)) == nil {
			declared = strings.Contains(sink.Take()[0].Parameters, "SMTPUTF8")
		}
		tx.Close()
		isTemporary := func(r Refusal) bool { return !r.Err.Permanent() }
		if !slices.Equal(tx.Accepted, c.accepted) || declared != c.declared || slices.ContainsFunc(tx.Refused, isTemporary) {
			t.Errorf("%+v: accepted %q, refused %v, declared %v", c, tx.Accepted, tx.Refused, declared)
		}
	}
}

func TestAddressesAddNoCommand(t *testing.T) {
	c, _ := newClient(t)
	err := sendTo(t, c, ann+">\r\nRCPT TO:<eve@example.com")
	if err == nil || !err.Permanent() {
		t.Errorf("got %v, want a permanent error", err)
	}
}

func TestLostConnectionRefusesAcceptedRecipients(t *testing.T) {
	for _, reply := range []string{smtpsink.Close, "421 4.3.2 closing"} {
		c, sink := newClient(t)
		sink.Reply("bob@example.com", reply)
		tx := c.Begin(t.Context(), new(Budget), Envelope{To: []string{ann, "bob@example.com", "cat@example.com"}})
		tx.Close()
		if len(tx.Accepted) != 0 || len(tx.Refused) != 3 {
			t.Errorf("%s: accepted %q, refused %v", reply, tx.Accepted, tx.Refused)
		}
	}
}

func TestEndlessReply(t *testing.T) {
	c, sink := newClient(t)
	sink.Reply(smtpsink.Greeting, strings.Repeat("220-more\r\n", 1<<16)+"220 end")
	err := sendTo(t, c, ann)
	if err == nil || err.Step != stepGreeting {
		t.Errorf("got %v, want an error in the greeting", err)
	}
}

func TestBudgetCoversAllTransactions(t *testing.T) {
	for _, step := range []string{smtpsink.Greeting, smtpsink.Hello, smtpsink.Sender, ann, smtpsink.Data, smtpsink.Dot} {
		synctest.Test(t, func(t *testing.T) {
			c, sink := newClient(t)
			sink.Reply(step, smtpsink.Hang)
			began := time.Now()
			var budget Budget
			for range 3 {
				err := send(t.Context(), c, &budget, Envelope{To: []string{ann}}, text)
				if err == nil || !errors.Is(err, errTimeout) || err.Permanent() || err.Deferred() {
					t.Errorf("%s: %v", step, err)
				}
			}
			if waited := time.Since(began); waited != maxWait {
				t.Errorf("%s: waited %v", step, waited)
			}
		})
	}
}

func TestBudgetSparesTheTimeBetweenSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newClient(t)
		tx := c.Begin(t.Context(), new(Budget), Envelope{To: []string{ann}})
		defer tx.Close()
		time.Sleep(2 * maxWait) // a slow store
		if err := tx.Send(t.Context(), strings.NewReader(text)); err != nil {
			t.Error(err)
		}
	})
}

func TestFaults(t *testing.T) {
	for _, c := range []struct {
		step, reply string
		want        Fault
	}{
		{smtpsink.Greeting, smtpsink.Close, Unreachable},
		{smtpsink.Greeting, "554 no service", Refusing},
		{smtpsink.Sender, "530 5.7.0 Must issue a STARTTLS command first", Untrusted},
		{smtpsink.Sender, "452 4.3.1 Insufficient system storage", Refusing},
		{ann, "454 4.7.1 <ann@example.com>: Relay access denied", Untrusted},
		{ann, "550 relay not permitted", Untrusted},
		{ann, "451 4.3.0 Temporary lookup failure", Refusing},
		{ann, "550 5.1.1 User unknown in relay recipient table", 0},
		{ann, "450 4.1.8 Sender address rejected: Domain not found", 0},
		{ann, "452 4.2.2 mailbox is full", 0},
		{ann, "550 Unrouteable address", 0},
		{smtpsink.Dot, "451 4.7.1 Service unavailable", Refusing},
	} {
		client, sink := newClient(t)
		sink.Reply(c.step, c.reply)
		err := sendTo(t, client, ann)
		failure, isFailing := client.Failure()
		if err == nil || failure.Fault != c.want || isFailing && (failure.Err != err || failure.IsIsolated() || failure.Users[0] != "bob") {
			t.Errorf("%s at %s: %v, %+v", c.reply, c.step, err, failure)
		}
		sink.Reply(c.step, "")
		err = sendTo(t, client, ann)
		if _, isFailing := client.Failure(); err != nil || isFailing {
			t.Errorf("after %s: %v, still failing: %v", c.reply, err, isFailing)
		}
	}
}

func TestRefusedContentIsIsolatedUntilItRepeats(t *testing.T) {
	c, sink := newClient(t)
	sink.Reply(smtpsink.Dot, "554 5.7.1 Spam message rejected")
	for _, want := range []bool{true, true, false} {
		sendTo(t, c, ann)
		if failure, _ := c.Failure(); failure.IsIsolated() != want {
			t.Errorf("%+v: want isolated %v", failure, want)
		}
	}
}

func TestLocalMailHidesNoRefusalToRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, sink := newClient(t)
		sink.Reply(ann, "554 5.7.1 Relay access denied")
		sendTo(t, c, ann)
		sendTo(t, c, "bob@example.org")
		if _, isFailing := c.Failure(); !isFailing {
			t.Error("local mail has cleared the failure")
		}
		time.Sleep(failureLife + time.Second)
		if _, isFailing := c.Failure(); isFailing {
			t.Error("the failure does not expire")
		}
	})
}

func TestCancellationIsNoFailure(t *testing.T) {
	c, sink := newClient(t)
	sink.Reply(smtpsink.Dot, smtpsink.Hang)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-sink.Hanging
		cancel()
	}()
	err := send(ctx, c, new(Budget), Envelope{To: []string{ann}}, text)
	if _, isFailing := c.Failure(); err == nil || isFailing {
		t.Errorf("%v, failing: %v", err, isFailing)
	}
}

func TestWithoutAddress(t *testing.T) {
	c := new(Client)
	err := sendTo(t, c, ann)
	if failure, _ := c.Failure(); err == nil || !err.Permanent() || failure.Fault != Unconfigured {
		t.Errorf("%v, %+v", err, failure)
	}
}
