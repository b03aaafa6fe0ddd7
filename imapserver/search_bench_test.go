package imapserver_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

// BenchmarkSearchSenders measures a SEARCH for senders in 1,000 messages. Clients look up whole
// address books with one SEARCH.
func BenchmarkSearchSenders(b *testing.B) {
	h := newHost(b, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(b.Context(), h.user.Account, "INBOX")
	if err != nil {
		b.Fatal(err)
	}
	draft, err := h.store.Receive(b.Context(), strings.NewReader("From: Ann Lee <ann@example.org>\r\nTo: Bob <bob@example.net>, carol@example.net\r\n"+
		"Subject: Notes of Monday's meeting\r\n\r\nHello\r\n"), 1<<20)
	if err != nil {
		b.Fatal(err)
	}
	defer draft.Discard()
	if _, err := h.store.Append(b.Context(), inbox.ID, slices.Repeat([]mailstore.Incoming{{Draft: draft}}, 1000)); err != nil {
		b.Fatal(err)
	}
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	for _, senders := range []int{1, 500} {
		command := "SEARCH "
		for i := range senders - 1 {
			command += fmt.Sprintf("OR FROM friend%d@example.com ", i)
		}
		command += "FROM lee@example.com"
		b.Run(fmt.Sprint(senders), func(b *testing.B) {
			for b.Loop() {
				if got := c.ok(command); len(got) != 1 || got[0] != "* SEARCH" {
					b.Fatal(got)
				}
			}
		})
	}
}

// BenchmarkSearchText searches 100,000 messages for a word that one message in a hundred contains,
// and for a word that no message contains. It does so by scanning, with an index, and with an index
// that remembers the results of earlier searches.
func BenchmarkSearchText(b *testing.B) {
	const messages = 100_000
	h := newHost(b, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(b.Context(), h.user.Account, "INBOX")
	if err != nil {
		b.Fatal(err)
	}
	words := strings.Fields("time year people way day man thing woman life child world school state family student group country problem hand part place case week company")
	random := rand.New(rand.NewPCG(1, 2))
	var batch []mailstore.Incoming
	for i := range messages {
		var mail strings.Builder
		fmt.Fprintf(&mail, "From: Ann Lee <ann%d@example.org>\r\nTo: Bob <bob@example.net>\r\nSubject: Message %d\r\nMessage-ID: <%d@example.org>\r\n\r\n", i%97, i, i)
		if i%100 == 0 {
			mail.WriteString("quetzalcoatlus\r\n")
		}
		for n := 0; mail.Len() < 1000; n++ {
			mail.WriteString(words[random.IntN(len(words))])
			mail.WriteString(map[bool]string{false: " ", true: "\r\n"}[n%12 == 11])
		}
		draft, err := h.store.Receive(b.Context(), strings.NewReader(mail.String()), 1<<20)
		if err != nil {
			b.Fatal(err)
		}
		batch = append(batch, mailstore.Incoming{Draft: draft})
		if len(batch) < 1000 {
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
	run := func(how string) {
		c := h.login(h.listen(imapserver.ListenerOptions{}))
		c.ok("SELECT INBOX")
		for _, needle := range []string{"quetzalcoatlus", "vögel"} {
			b.Run(how+"/"+needle, func(b *testing.B) {
				before := cpuTime(b)
				for b.Loop() {
					c.ok("SEARCH CHARSET UTF-8 TEXT \"" + needle + "\"")
				}
				b.ReportMetric((cpuTime(b)-before).Seconds()*1000/float64(b.N), "CPU-ms/op")
			})
		}
	}
	run("scan")
	store := h.store
	if err := search.NewMaintainer(search.Options{Store: store}, func(int) {}).Complete(b.Context(), inbox.ID); err != nil {
		b.Fatal(err)
	}
	index := search.NewSearcher(store, nil, zerolog.Nop())
	h.options.Index = index
	h.restart(h.store)
	run("indexed")
	h.options.Index = search.NewMemory(index, 8<<20)
	h.restart(h.store)
	run("repeated")
}

// cpuTime returns the CPU time that this process has used. On a busy machine, the CPU time of a
// benchmark varies less than its duration.
func cpuTime(b *testing.B) time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// BenchmarkSearchFlags searches 100,000 messages for unseen ones. There are none. Clients do this
// often, so the tracker keeps the flags.
func BenchmarkSearchFlags(b *testing.B) {
	h := newHost(b, imapserver.DefaultSettings())
	inbox, err := h.store.Lookup(b.Context(), h.user.Account, "INBOX")
	if err != nil {
		b.Fatal(err)
	}
	draft, err := h.store.Receive(b.Context(), strings.NewReader("Subject: Hello\r\n\r\n"), 1<<20)
	if err != nil {
		b.Fatal(err)
	}
	defer draft.Discard()
	seen := mailstore.Incoming{Draft: draft, Flags: mailbox.Flags{System: mailbox.Seen}}
	for range 10 {
		if _, err := h.store.Append(b.Context(), inbox.ID, slices.Repeat([]mailstore.Incoming{seen}, 10_000)); err != nil {
			b.Fatal(err)
		}
	}
	c := h.login(h.listen(imapserver.ListenerOptions{}))
	c.ok("SELECT INBOX")
	c.ok("SEARCH UNSEEN") // reads the flags
	for b.Loop() {
		if got := c.ok("SEARCH UNSEEN"); len(got) != 1 || got[0] != "* SEARCH" {
			b.Fatal(got)
		}
	}
}
