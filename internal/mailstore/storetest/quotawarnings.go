package storetest

import (
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// testQuotaWarnings raises and lowers the usage of an account across the thresholds 80 % and 95 %
// of 1,000 bytes, 20 messages and 5 mailboxes. Only reaching a threshold from below causes a
// warning.
func testQuotaWarnings(f *fixture) {
	a, inbox := f.inbox()
	n := f.told.count()
	warned := func(want ...string) {
		f.Helper()
		got := []string{}
		for _, e := range f.told.all()[n:] {
			if w := e.Warning; w != nil && e.Kind == mailbox.EventQuotaWarning && e.Account == a {
				got = append(got, fmt.Sprintf("%s %d%% %d/%d", w.Resource, w.Percent, w.Usage, w.Limit))
			}
		}
		n = f.told.count()
		f.equal("warnings", got, want)
	}
	fill := func(size int) imap.UID {
		f.Helper()
		return f.addMail(inbox, f.mail(size))
	}
	fill(399)
	fill(400)
	warned()
	last := fill(1)
	warned("STORAGE 80% 800/1000")
	fill(149)
	warned()
	f.expunge(inbox, span(last, last))
	warned()
	fill(2)
	warned("STORAGE 95% 950/1000")
	f.expunge(inbox, span(1, maxUID))
	fill(700)
	warned()
	big := fill(300)
	warned("STORAGE 95% 1000/1000") // the highest threshold only
	f.expunge(inbox, span(big, big))
	warned()

	// A lower limit causes a warning without new mail, a higher limit does not.
	f.must(f.store.SetQuota(f.ctx, a, &mailbox.QuotaLimits{Storage: 800, Messages: 20, Mailboxes: 5}))
	warned("STORAGE 80% 700/800")
	f.must(f.store.SetQuota(f.ctx, a, nil))
	warned()

	for range 14 {
		fill(1)
	}
	warned()
	fill(1)
	warned("MESSAGE 80% 16/20")

	// Keywords and copies count too.
	f.flag(inbox, span(1, maxUID), imap.StoreFlagsAdd, imap.Flag(fmt.Sprintf("%085d", 0)))
	warned("STORAGE 80% 800/1000")
	_, err := f.store.Copy(f.ctx, inbox, inbox, span(maxUID-1, maxUID))
	f.must(err)
	warned()

	for _, name := range []string{"2", "3"} {
		f.create(a, name)
	}
	warned()
	f.create(a, "4")
	warned("MAILBOX 80% 4/5")
	f.create(a, "5")
	warned("MAILBOX 95% 5/5")
	f.must(f.store.Delete(f.ctx, a, "5"))
	f.create(a, "6")
	warned("MAILBOX 95% 5/5")
}
