package node

import (
	"os"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A node starts without its event queue, reports that if somebody needs it, and recovers.
func TestEventQueueCannotBeOpened(t *testing.T) {
	t.Parallel()
	const (
		backend = `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*@far.example"] }]` + "\n"
		hook    = `webhook = [{ name = "desk", url = "http://127.0.0.1:1/", secret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=" }]` + "\n"
		noStore = `store.kind = "none"`
		garbage = "This is not a database, but the node must not delete it."
	)
	for name, test := range map[string]struct {
		keys     string
		critical bool
	}{
		"webhook": {hook + noStore, true},
		"push":    {`push.ntfy = ["http://127.0.0.1:1"]`, true},
		"unused":  {noStore, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestSite(t)
			s.must(os.Mkdir(s.path("upstream-events"), 0o700))
			s.write("upstream-events/mail.db", garbage)
			s.start(s.configure(backend+test.keys), Options{})
			problems := func() []status.ReportedProblem {
				stored := s.queryStore()
				if len(stored.errors) > 0 {
					t.Fatalf("the store counts as unavailable: %v", stored.errors)
				}
				return s.gatherFacts(stored).Reported
			}
			got := problems()
			critical := len(got) > 0 && got[0].Problem().Severity == status.Critical
			if critical != test.critical {
				t.Errorf("got the problems %+v", got)
			}
			kept, err := os.ReadFile(s.path("upstream-events/mail.db"))
			if string(kept) != garbage {
				t.Errorf("the damaged queue has become %q, %v", kept, err)
			}

			s.must(os.Rename(s.path("upstream-events"), s.path("damaged")))
			testwait.Until(t, "the queue works", func() bool { return s.lines.has("are recorded again") && len(problems()) == 0 })
			groups, err := s.recorder.Groups().GroupList(t.Context())
			if err != nil || (len(groups) > 0) != test.critical {
				t.Errorf("got the groups %+v, %v", groups, err)
			}
		})
	}
}

// Names that could not be saved at the login are saved later.
func TestUpstreamNamesAfterDiskFault(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	c := s.configure("")
	s.write("upstream-events", "a file in the way")
	names := openUpstreamNames(c, webhook.NewNames(mailstore.Empty{}), zerolog.New(&s.lines))
	names.set(mailbox.AccountID{1}, "ada")
	names.set(mailbox.AccountID{2}, "bob")
	if got := s.lines.count("cannot save the names"); got != 1 {
		t.Errorf("got %d warnings, want 1", got)
	}
	s.must(os.Remove(s.path("upstream-events")))
	s.must(os.Mkdir(s.path("upstream-events"), 0o700))
	names.close()

	restarted := webhook.NewNames(mailstore.Empty{})
	openUpstreamNames(c, restarted, zerolog.Nop())
	isNew := restarted.SetUser(mailbox.AccountID{1}, "ada") || restarted.SetUser(mailbox.AccountID{2}, "bob")
	if isNew {
		t.Error("a name is lost after a restart")
	}
}
