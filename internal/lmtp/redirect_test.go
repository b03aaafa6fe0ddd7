package lmtp

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
	"github.com/starling-mail/starling/mailbox"
)

const (
	redirectOnly = `redirect "ann@example.com";`
	redirectCopy = `redirect :copy "ann@example.com";`
)

func receivedAgo(age time.Duration) string {
	return "Received: by mta.example.org (a; comment);\r\n\t" + time.Now().Add(-age).Format(time.RFC1123Z) + " (UTC)\r\n"
}

func TestFailingMTA(t *testing.T) {
	const (
		later, never   = "451 4.3.0 later", "554 5.7.1 never"
		deferred, kept = "451||", "250|INBOX|"
		keptAndSent    = kept + annAtHome
	)
	for _, c := range []struct{ step, reply, only, withCopy, old string }{
		{smtpsink.Greeting, smtpsink.Close, deferred, deferred, kept},
		{smtpsink.Greeting, smtpsink.Hang, deferred, deferred, kept},
		{smtpsink.Greeting, never, kept, kept, kept},
		{smtpsink.Sender, later, deferred, deferred, kept},
		{smtpsink.Sender, never, kept, kept, kept},
		{annAtHome, later, deferred, deferred, kept},
		{annAtHome, smtpsink.Hang, deferred, deferred, kept},
		{annAtHome, never, kept, kept, kept},
		{smtpsink.Data, later, deferred, kept, kept},
		{smtpsink.Data, never, kept, kept, kept},
		{smtpsink.Data, smtpsink.Hang, kept, kept, kept},
		{smtpsink.Dot, later, deferred, kept, kept},
		{smtpsink.Dot, never, kept, kept, kept},
		{smtpsink.Dot, smtpsink.Close, keptAndSent, keptAndSent, keptAndSent},
		{smtpsink.Dot, smtpsink.Hang, keptAndSent, keptAndSent, keptAndSent},
	} {
		check := func(script string, age time.Duration, want string) {
			synctest.Test(t, func(t *testing.T) {
				s := newFilterSite(t)
				s.script(script)
				s.sink.Reply(c.step, c.reply)
				node, text := s.node(), letter(receivedAgo(age)+receivedAgo(48*time.Hour))
				s.want(fmt.Sprint(c.step, c.reply, script, age), s.outcome(node, text), want)
				if want != deferred {
					s.wantLog("mail kept instead of redirected")
					return
				}
				s.sink.Reply(c.step, "")
				s.want("the next attempt", s.deliver(node, "ann", text)+s.sent(), "250"+annAtHome)
			})
		}
		check(redirectOnly, 59*time.Minute, c.only)
		check(redirectCopy, -time.Minute, c.withCopy)
		check(redirectOnly, time.Hour, c.old)
	}
}

func TestOneOfTwoAddressesFails(t *testing.T) {
	for _, c := range []struct{ reply, header, want string }{
		{"550 5.1.1 unknown", "", "250|INBOX|" + annAtHome},
		{"452 4.2.2 full", "", "451||"},
		{"452 4.2.2 full", receivedAgo(2 * time.Hour), "250|INBOX|" + annAtHome},
		{"452 4.2.2 full", "Received: without a date\r\n", "250|INBOX|" + annAtHome},
	} {
		s := newFilterSite(t)
		s.script(`redirect "bob@example.com";` + redirectOnly)
		s.sink.Reply("bob@example.com", c.reply)
		s.want(c, s.outcome(s.node(), letter(c.header)), c.want)
	}
}

func TestSitesCopyIsNoneOfTheUsers(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "before.sieve")
	err := os.WriteFile(rules, []byte(`require ["fileinto", "copy"]; fileinto :copy `+sales+`;`), 0o600)
	for step, want := range map[string]string{"none": "250|Sales|" + annAtHome, annAtHome: "250|INBOX Sales|", smtpsink.Dot: "250|INBOX Sales|"} {
		s := newFilterSite(t)
		s.must(err)
		s.script(redirectOnly)
		s.sink.Reply(step, "554 5.7.1 never")
		node := s.node()
		node.o.Filters.Runner.SetSite(filters.Site{Before: filters.ReadSiteRules(rules, true)})
		s.want(step, s.outcome(node, letter("")), want)
	}
}

func TestRedirectKeepsSenderAndBytes(t *testing.T) {
	s := newFilterSite(t)
	s.script(`redirect "Ann <\"a b\"@example.com>";`)
	server := newTestServer(t, s.configure)
	for i, from := range []string{"", `"carol c"@example.net`} {
		text := letter("") + fmt.Sprintf(".\r\nGr\xfc\xdfe %d\r\n", i)
		send(t, server.client(t), from, text, "info@example.org")
		mail := s.sink.Take()[0]
		added, isIntact := strings.CutSuffix(mail.Text, text)
		if !isIntact || !strings.HasPrefix(added, redirectedFrom+": ann@example.org\r\nReceived: ") || strings.Count(added, "\r\n") != 4 {
			t.Errorf("got %q", mail.Text)
		}
		s.want("envelope", mail.From+" "+mail.To[0]+s.stored(), from+` "a b"@example.com`)
	}
}

func TestRedirectWithoutSenderOrMTAKeeps(t *testing.T) {
	s := newFilterSite(t)
	s.script(redirectOnly)
	node := s.node()
	s.must(node.Deliver(t.Context(), "ann", "", reader(letter(""))))
	s.want("without a sender", s.stored()+"|"+s.sent(), "INBOX|"+annAtHome)
	node.o.Filters.MTA.Address = ""
	s.want("without an MTA", s.outcome(node, letter("")+"more\r\n"), "250|INBOX INBOX|")
}

func TestEqualAlarmsAreAllRedirected(t *testing.T) {
	s := newFilterSite(t)
	s.script(redirectOnly)
	const alarm = "Subject: door open\r\n\r\n"
	for range 2 {
		s.want("an alarm", s.outcome(s.node(), alarm), "250||"+annAtHome)
	}
	const forwarded = redirectedFrom + ": bob@example.org\r\n" + alarm
	s.want("an alarm from a colleague", s.outcome(s.node(), forwarded), "250||"+annAtHome)
	s.want("its copy by another way", s.outcome(s.node(), forwarded), "250|INBOX|")
}

func TestLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFilterSite(t)
		s.script(redirectOnly)
		check := func(what, text string, isRedirected bool) {
			t.Helper()
			before := s.stored()
			reply := s.deliver(s.node(), "ann", text)
			if sent, isKept := s.sent(), s.stored() != before; reply != "250" || (sent != "") != isRedirected || isKept == isRedirected {
				t.Errorf("%s: reply %s, sent to %q, kept %v", what, reply, sent, isKept)
			}
		}
		check("the user's own redirect", letter(redirectedFrom+": bob@example.org\r\n"+redirectedFrom+": <ANN@example.org>\r\n"), false)
		check("too many hops", letter(strings.Repeat(receivedAgo(0), maxHops+1)), false)
		check("another user's redirect", letter(redirectedFrom+": bob@example.org\r\n"), true)
		check("the same mail by another way", letter(receivedAgo(0)), false)
		check("another mail with its Message-ID", letter("")+"page 2\r\n", true)
		check("another subject with the same text", letter("Subject: other\r\n"), true)
		time.Sleep(redirectMemory)
		check("the same mail much later", letter(""), true)
	})
}

func TestSimultaneousCopiesAreRedirectedOnce(t *testing.T) {
	s := newFilterSite(t)
	s.script(redirectOnly)
	node := s.node()
	var running sync.WaitGroup
	for range 4 {
		running.Go(func() { s.deliver(node, "ann", letter("")) })
	}
	running.Wait()
	s.want("four copies", s.stored()+"|"+s.sent(), "INBOX INBOX INBOX|"+annAtHome)
}

func TestCopyDuringRedirectIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFilterSite(t)
		s.script(redirectOnly)
		node := s.node()
		s.sink.Reply(smtpsink.Greeting, smtpsink.Hang)
		var first sync.WaitGroup
		first.Go(func() { s.deliver(node, "ann", letter("")) })
		<-s.sink.Hanging
		s.sink.Reply(smtpsink.Greeting, "")
		s.want("the second copy", s.outcome(node, letter("")), "250|INBOX|")
		first.Wait()
	})
}

// The next attempt must not count as a copy that arrives at the same time.
func TestRedirectAfterFailedHistory(t *testing.T) {
	s := newFilterSite(t)
	s.script(redirectOnly)
	node := s.node()
	s.fail("EntryValue", mailbox.Unavailable)
	s.want("without the history", s.outcome(node, letter("")), "451||")
	s.fail("EntryValue", mailbox.Other)
	s.want("the next attempt", s.outcome(node, letter("")), "250||"+annAtHome)
}

func TestAllSendingOfAMailSharesOneTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFilterSite(t)
		s.script(redirectOnly + `vacation "away"; notify "mailto:a@example.com";`)
		s.sink.Reply(smtpsink.Data, smtpsink.Hang)
		began := time.Now()
		s.want("a hanging MTA", s.outcome(s.node(), letter("")), "250|INBOX|")
		s.want("time", time.Since(began).String(), "30s")
	})
}

// The sender must get its 250 before the connection is closed. Otherwise it would repeat the mail.
func TestStopEndsSendingFirst(t *testing.T) {
	s := newFilterSite(t)
	s.script(redirectOnly + `vacation "away";`)
	s.sink.Reply(smtpsink.Dot, smtpsink.Hang)
	server := newTestServer(t, func(o *Options) {
		s.configure(o)
		o.Grace = 2 * time.Second
	})
	go func() {
		<-s.sink.Hanging
		server.stop()
	}()
	replies := send(t, server.client(t), stranger, letter(""), "ann@example.org")
	s.want("at a stop", replies["ann@example.org"]+"|"+s.stored()+"|"+s.sent(), "|INBOX|"+annAtHome)
}

func TestStopLetsDeliverKeepTheMail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFilterSite(t)
		s.script(redirectOnly)
		s.sink.Reply(smtpsink.Dot, smtpsink.Hang)
		node := s.node()
		ctx, stop := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() { result <- node.Deliver(ctx, "ann", stranger, reader(letter(""))) }()
		<-s.sink.Hanging
		began := time.Now()
		stop()
		node.AwaitDeliveries(t.Context())
		s.want("after the stop", s.stored(), "INBOX")
		if err := <-result; err != nil || time.Since(began) > maxMTAGrace+time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}
