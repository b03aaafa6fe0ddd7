package lmtp

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
	"github.com/starling-mail/starling/mailbox"
)

func TestClusterSendsOneReply(t *testing.T) {
	s := newFilterSite(t)
	s.script(`vacation "away";`)
	var running sync.WaitGroup
	for range 10 {
		node := s.node()
		running.Go(func() { s.deliver(node, "ann", letter("")) })
	}
	running.Wait()
	replies := s.sink.Take()
	if len(replies) != 1 || replies[0].From != "" || replies[0].To[0] != stranger {
		t.Errorf("got %q, want one reply with an empty sender", replies)
	}
}

// TestReplyIsClaimedBeforeItIsSent lets another node reply while this one connects to the MTA.
func TestReplyIsClaimedBeforeItIsSent(t *testing.T) {
	s := newFilterSite(t)
	s.script(`vacation "away";`)
	slow := s.node()
	slow.o.Filters.MTA.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		s.deliver(s.node(), "ann", letter(""))
		return s.sink.Dial(ctx, address)
	}
	s.want("two mails", s.outcome(slow, letter("")), "250|INBOX INBOX|"+stranger)
}

func TestTimeBetweenReplies(t *testing.T) {
	for script, interval := range map[string]time.Duration{
		`vacation :days 2 "away";`:                          48 * time.Hour,
		`vacation :seconds 0 "away";`:                       minReplyInterval,
		takesSubject + `vacation :handle "${text}" "away";`: minReplyInterval,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newFilterSite(t)
			s.script(script)
			for i, c := range []struct {
				pause time.Duration
				want  string
			}{{0, stranger}, {interval - time.Second, ""}, {time.Second, stranger}} {
				time.Sleep(c.pause)
				s.deliver(s.node(), "ann", letter(fmt.Sprintf("Subject: %d\r\n", i)))
				s.want(script, s.sent(), c.want)
			}
		})
	}
}

func TestWhichAddressesAreTheUsers(t *testing.T) {
	for _, c := range []struct{ to, named, from string }{
		{"ann", "ann@example.org", "ann@example.org"},
		{"ann+x@example.org", "ann+x@example.org", "ann@example.org"},
		{"ann@example.org", "info@example.org", "info@example.org"},
		{"guess@example.org", "ann@example.org", "ann@example.org"},
		{"guess@example.org", "guess@example.org", ""},
		{"guess@example.org", "*@example.org", ""},
	} {
		s := newFilterSite(t)
		s.script(`vacation "away";`)
		s.deliver(s.node(), c.to, "To: "+c.named+"\r\n\r\n")
		replies := s.sink.Take()
		if (len(replies) > 0) != (c.from != "") || c.from != "" && !strings.Contains(replies[0].Text, "\r\nFrom: <"+c.from+">") {
			t.Errorf("%+v: got %q", c, replies)
		}
	}
}

// aliasStore is a memoryStore that knows which names it lacks.
type aliasStore struct{ memoryStore }

func (s aliasStore) CheckStored(_ context.Context, name string) error {
	if name == "team@example.org" {
		return nil
	}
	return failed("check", mailbox.NonExistent)
}

func TestReplyFromAliasOfTheMTA(t *testing.T) {
	sourceAccount := func(_ context.Context, name string) (string, error) {
		switch name {
		case "a.smith@example.org":
			return "ann@example.org", nil
		case "boss@example.org":
			return name, nil
		case "down@example.org":
			return "", failed("lookup", mailbox.Unavailable)
		}
		return "", failed("lookup", mailbox.NonExistent)
	}
	for _, c := range []struct {
		field, from string
		isKept      bool
	}{
		{"To", "office@example.org", true},
		{"Cc", "a.smith@example.org", true},
		{"Bcc", "office@example.org", false},
		{"To", "office@example.net", false},
		{"To", "team@example.org", false},
		{"To", "team+x@example.org", false},
		{"To", "boss@example.org", false},
		{"To", "down@example.org", false},
	} {
		s := newFilterSite(t)
		s.script(`vacation :from "` + c.from + `" :addresses "` + c.from + `" "away"; notify :from "` + c.from + `" "mailto:a@example.com";`)
		node := s.node()
		node.o.Store = aliasStore{memoryStore{s.store}}
		node.o.Filters.SourceAccount = sourceAccount
		s.deliver(node, "ann", c.field+": "+c.from+"\r\n\r\n")
		sent := s.sink.Take()
		if len(sent) != 2 {
			t.Errorf("%+v: got %q", c, sent)
		}
		for _, mail := range sent {
			isReply := mail.To[0] == stranger
			if strings.Contains(mail.Text, "\r\nFrom: <"+c.from+">") != (c.isKept && isReply) {
				t.Errorf("%+v: got %q", c, mail)
			}
		}
	}
}

// A failed reply defers nothing. If the MTA cannot have it, the sender's next mail gets one.
func TestFailedReply(t *testing.T) {
	for _, c := range []struct{ step, reply, next string }{
		{smtpsink.Greeting, smtpsink.Close, stranger},
		{stranger, "450 4.1.2 later", stranger},
		{smtpsink.Dot, "451 4.3.0 later", stranger},
		{smtpsink.Dot, smtpsink.Close, ""},
	} {
		s := newFilterSite(t)
		s.script(`vacation "away"; notify "mailto:` + stranger + `";`)
		s.sink.Reply(c.step, c.reply)
		s.want(c, s.deliver(s.node(), "ann", letter(""))+s.stored(), "250INBOX")
		s.wantLog("no vacation reply")
		s.wantLog("no notification")
		s.sink.Take()
		s.sink.Reply(c.step, "")
		s.script(`vacation "away";`)
		s.deliver(s.node(), "ann", letter(""))
		s.want(c, s.sent(), c.next)
	}
}

func TestNotification(t *testing.T) {
	s := newFilterSite(t)
	s.script(`notify "mailto:a@example.com,b@example.com?cc=c@example.com";`)
	s.sink.Reply("b@example.com", "550 5.1.1 unknown")
	s.deliver(s.node(), "ann", letter(""))
	sent := s.sink.Take()
	s.want("envelope", fmt.Sprintf("%q %q", sent[0].From, sent[0].To), `"" ["a@example.com" "c@example.com"]`)
	s.want("the notification itself", s.outcome(s.node(), sent[0].Text), "250|INBOX INBOX|")
}
