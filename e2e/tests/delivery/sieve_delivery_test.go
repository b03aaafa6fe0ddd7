//go:build unix

package delivery

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/postfix"
	"github.com/starling-mail/starling/e2e/testhost"
)

// A place is a mailbox of a user in example.org.
type place struct{ user, mailbox string }

// TestSieveDelivery sends mail through Postfix to a node with filters. Mail that they keep must arrive
// where it would without them, and a redirect passes Postfix again.
func TestSieveDelivery(t *testing.T) {
	mta := e2e.NewPostfix(t)
	t.Parallel()
	relay, err := testhost.FreeAddr()
	e2e.Must(t, err)
	n, f := startFilteringNode(t, node.Settings{"auth": {"admin_login": true, "default_domain": "example.org"}}, relay)
	e2e.Must(t, n.AddUser(t.Context(), e2e.User, e2e.Password))
	addRecipients(t, n)
	putScript(t, f.Sieve, `require "fileinto";
if header :is "subject" "ada+filtered" { fileinto "Shared/Closed"; }
if header :is "subject" "lovelace+redirected" { redirect "bob@example.org"; }
`)
	page := e2e.DocumentedPostfix(t, e2e.OnThisMachine(mta, n, map[string]string{"127.0.0.1:24": n.LMTP}))
	e2e.Must(t, mta.Start(t.Context(), page.Main+"smtpd_sasl_auth_enable = no\n", relay+" inet n - n - - smtpd\n"))

	// The keys are the local parts of the recipients, and also the subjects.
	want := map[string]place{
		"shared+Open":         {"shared", "Open"},
		"shared+Closed":       {"shared", "INBOX"},
		"team+Closed":         {"shared", "INBOX"}, // an alias
		"ada+Archive":         {"ada", "Archive"},
		"ada+Sent":            {"ada", "INBOX"},
		"ada+Missing":         {"ada", "INBOX"},
		"ada+Shared/Closed":   {"ada", "INBOX"},
		"ada+~53hared/Closed": {"ada", "INBOX"},
		"ada+filtered":        {"shared", "Closed"}, // the user's own filter has the user's rights
		"lovelace":            {"ada", "INBOX"},     // an alias
		"lovelace+redirected": {"bob", "INBOX"},
		"nobody":              {"bob", "INBOX"}, // the catch-all
		"o'brien=x":           {"bob", "INBOX"},
		"locked":              {"locked", "INBOX"},
		"postmaster+x":        {"postmaster", "INBOX"},
	}
	var senders sync.WaitGroup // Postfix takes a second to verify each address
	for local := range want {
		senders.Go(func() {
			t.Run(local, func(t *testing.T) { sendAndAwait(t, mta, local) })
		})
	}
	senders.Wait()
	e2e.Within(t, e2e.Soon, "Postfix delivers the redirect", func() bool {
		return regexp.MustCompile(`to=<bob@example\.org>.* status=sent`).MatchString(mta.Log())
	})
	// Whether Postfix passes on an address with a second "@" depends on its settings.
	f.To = `"ada+Other Users/bob@example.org/INBOX"@example.org`
	f.Deliver(t, "other user", "")
	want["other user"] = place{"ada", "INBOX"}

	got := placesBySubject(t, n, map[string][]string{
		"shared":     {"INBOX", "Open", "Closed"},
		"ada":        {"INBOX", "Archive", "Sent"},
		"bob":        {"INBOX"},
		"locked":     {"INBOX"},
		"postmaster": {"INBOX"},
	})
	for local, where := range want {
		if !slices.Equal(got[local], []place{where}) {
			t.Errorf("mail for %s is in %v, want %v", local, got[local], where)
		}
	}

	// Postfix has these addresses in its cache if the accounts were in order a moment ago.
	for _, local := range []string{"full", "disabled"} {
		f.To = local + "@example.org"
		err := f.TryDeliver(strings.Repeat("long ", 250), "")
		if reply, ok := errors.AsType[*smtp.SMTPError](err); !ok || !reply.Temporary() {
			t.Errorf("mail for %s: got %v, want a temporary failure", local, err)
		}
	}
}

// addRecipients adds the users and public mailboxes of TestSieveDelivery.
func addRecipients(t *testing.T, n *node.Node) {
	t.Helper()
	for _, command := range []string{
		"user add postmaster --admin --password-stdin",
		"user add bob --alias *@example.org --password-stdin",
		"user add full --password-stdin",
		"quota set full --storage 1KiB",
		"user add disabled --password-stdin",
		"user disable disabled",
		"user aliases ada lovelace",
		"mailbox create Open --domain example.org",
		"mailbox create Closed --domain example.org",
		"user aliases shared team",
		"mailbox share shared Closed ada write",
		"mailbox share bob INBOX ada write",
		"acl set shared Open anyone p",
	} {
		e2e.Administer(t, n, e2e.Password+"\n", strings.Fields(command)...)
	}
	e2e.Administer(t, n, "locked:!{PLAIN}"+e2e.Password+"\n", "user", "import", "-")
}

// sendAndAwait sends a mail to a local part in example.org, and waits until Postfix has delivered it.
func sendAndAwait(t *testing.T, mta *postfix.Server, local string) {
	t.Helper()
	to := local + "@example.org"
	if refused := e2e.Submit(t, mta.Addr["smtp"], "smtp", nil, nil, to, e2e.Mail(local)); refused != "" {
		t.Fatal(refused)
	}
	attempt := regexp.MustCompile(fmt.Sprintf(`to=<%s>.* status=(sent|deferred|bounced) .*`, regexp.QuoteMeta(to)))
	var line []string
	e2e.Within(t, e2e.Soon, "Postfix tries to deliver", func() bool {
		line = attempt.FindStringSubmatch(mta.Log())
		return line != nil
	})
	if line[1] != "sent" {
		t.Error(line[0])
	}
}

// placesBySubject reads the given mailboxes of each user, as the administrator postmaster.
func placesBySubject(t *testing.T, n *node.Node, mailboxes map[string][]string) map[string][]place {
	t.Helper()
	places := map[string][]place{}
	for owner, names := range mailboxes {
		c := e2e.Dial(t, n, nil)
		e2e.Must(t, c.Login(owner+"*postmaster", e2e.Password).Wait())
		for _, name := range names {
			for subject := range e2e.FlagsBySubject(t, c, name) {
				places[subject] = append(places[subject], place{owner, name})
			}
		}
	}
	return places
}
