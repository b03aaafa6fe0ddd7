package imapserver_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
)

// BenchmarkSort sorts and threads 100,000 messages. The first command for a mailbox reads the
// values of its messages from the store; later commands have them in memory.
func BenchmarkSort(b *testing.B) {
	const messages = 100_000
	h := newHost(b, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(b.Context(), h.user.Account, "INBOX")
	if err != nil {
		b.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	words := strings.Fields("time year people way day man thing woman life child world school state family student group country problem hand part place case week company")
	var threads []string // the message ids of each thread, as References
	var batch []mailstore.Incoming
	for i := range messages {
		thread := random.IntN(len(threads) + 1)
		if thread == len(threads) || i%3 == 0 {
			thread = len(threads)
			threads = append(threads, "")
		}
		subject := fmt.Sprintf("%s %s %d", words[thread%len(words)], words[thread/len(words)%len(words)], thread)
		if threads[thread] != "" {
			subject = "Re: " + subject
		}
		id := fmt.Sprintf("<%d.%x@example.org>", i, random.Uint64())
		draft, err := h.store.Receive(b.Context(), strings.NewReader(fmt.Sprintf("Date: %d Feb 2024 %02d:%02d:%02d +0100\r\nFrom: Friend %d <friend%d@example.org>\r\nTo: alice@example.net\r\n"+
			"Subject: %s\r\nMessage-ID: %s\r\nReferences:%s\r\n\r\nHello\r\n", 1+i/4000, random.IntN(24), random.IntN(60), random.IntN(60), i%997, i%997, subject, id, threads[thread])), 1<<20)
		if err != nil {
			b.Fatal(err)
		}
		if threads[thread] += "\r\n " + id; len(threads[thread]) > 800 {
			threads[thread] = threads[thread][len(threads[thread])-800:]
		}
		if batch = append(batch, mailstore.Incoming{Draft: draft}); len(batch) < 1000 {
			continue
		}
		if _, err := h.store.Append(b.Context(), inbox.ID, batch); err != nil {
			b.Fatal(err)
		}
		for _, m := range batch {
			m.Draft.Discard()
		}
		batch = batch[:0]
	}
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for _, command := range []string{"SORT (ARRIVAL)", "SORT (DATE)", "SORT (REVERSE DATE)", "SORT (FROM)", "SORT (SUBJECT DATE)", "SORT RETURN (COUNT) (DATE)",
		"THREAD ORDEREDSUBJECT", "THREAD REFERENCES", "THREAD REFS"} {
		name := strings.ReplaceAll(command, " ", "_")
		b.Run(name+"/first", func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				h.restart(h.store) // the new server has no values in memory
				c = h.login(h.listen(imapserver.ListenerOptions{}))
				c.ok("SELECT INBOX")
				b.StartTimer()
				c.ok(command + " UTF-8 ALL")
			}
		})
		b.Run(name+"/next", func(b *testing.B) {
			for b.Loop() {
				c.ok(command + " UTF-8 ALL")
			}
		})
	}
}
