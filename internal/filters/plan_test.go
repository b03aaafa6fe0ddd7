package filters

import (
	"testing"

	"github.com/starling-mail/starling/internal/sieve"
)

const away = `vacation "away";`

func TestSiteRulesRunLast(t *testing.T) {
	for _, c := range []struct{ after, own, want string }{
		// Mail that is no spam.
		{`keep;`, forward + away, "ann@example.com vacation"},
		{`fileinto "Old";`, `keep;` + away, "Old[] vacation"},
		{`fileinto "Old";`, `addflag "own";`, "Old[own]"},
		{`fileinto "Old";`, `fileinto "A";`, "A[]"},
		{`fileinto "Old";`, `reject "no";`, "reject"},
		{`fileinto "Old";`, `discard;`, ""},

		// The user's script decides about spam only by filing or discarding it.
		{`fileinto "Junk";`, `keep;`, "Junk[]"},
		{`fileinto "Junk";`, `discard;`, ""},
		{`fileinto "Junk";`, `reject "no";`, "Junk[]"},
		{`fileinto "Junk";`, `fileinto "A";` + forward + away, "A[]"},
		{`fileinto "Junk";`, `fileinto "inbox";` + forward + away, "inbox[] ann@example.com"},
		{`discard;`, `fileinto "INBOX";`, "INBOX[]"},
		{`discard;`, `fileinto :copy "A";`, "A[]"},

		// The ways in which the site calls a mail spam.
		{`fileinto "Junk";`, forward + away + `notify "mailto:a@example.com";`, "Junk[]"},
		{`fileinto "spam";`, forward + away, "spam[]"},
		{`fileinto "INBOX.Spam";`, forward + away, "INBOX.Spam[]"},
		{`fileinto "Unwanted";`, forward + away, "Unwanted[]"},
		{`discard;`, forward + away, ""},
		{`reject "no";`, forward + away, "reject"},
		{`fileinto "Junk";` + away, `keep;`, "Junk[]"},

		// Faults.
		{`fileinto "Junk";`, failing, "Junk[] fault"},
		{`discard;`, failing, "[] fault"},
		{`reject "no";`, failing, "[] fault"},
		{failing, forward + away, "[] fault"},
		{failing, `discard;`, "[] fault"},
		{failing, `fileinto "A";` + forward, "A[] fault"},
	} {
		f := newFixture(t)
		f.activate(c.own)
		r := NewRunner(f.store)
		r.SetSite(Site{After: f.siteRules(required+c.after, true)})
		if got := f.run(r); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestSettingsRunBesideTheScript(t *testing.T) {
	const sent = "bob@example.com vacation"
	for _, c := range []struct{ after, own, withCopy, noCopy string }{
		{`keep;`, `keep;`, "[] " + sent, sent},
		{`keep;`, `fileinto "A"; stop;`, "A[] " + sent, "A[] " + sent},
		{`keep;`, `fileinto "INBOX";`, "INBOX[] " + sent, sent},
		{`keep;`, forward, "ann@example.com " + sent, "ann@example.com " + sent},
		{`keep;`, `redirect "bob@example.com";`, sent, sent},
		{`keep;`, failing, "[] " + sent + " fault", sent + " fault"},
		{`keep;`, `discard;`, "", ""},
		{`keep;`, `reject "no";`, "reject", "reject"},
		{`keep;`, `fileinto "Trash";`, "Trash[]", "Trash[]"},
		{`keep;`, `fileinto "Unwanted";`, "Unwanted[]", "Unwanted[]"},
		{`fileinto "Junk";`, `keep;`, "Junk[]", "Junk[]"},
		{`fileinto "Junk";`, `fileinto "A";`, "A[]", "A[]"},
		{`fileinto "Junk";`, `fileinto "INBOX";`, "INBOX[] bob@example.com", "bob@example.com"},
		{failing, `keep;`, "[] fault", "[] fault"},
	} {
		for noCopy, want := range map[bool]string{false: c.withCopy, true: c.noCopy} {
			f := newFixture(t)
			f.activate(c.own)
			f.apply(SetVacation{Text: "Away."}, SetForwarding{To: []string{"bob@example.com"}, NoCopy: noCopy})
			r := NewRunner(f.store)
			r.SetSite(Site{After: f.siteRules(required+c.after, true)})
			if got := f.run(r); got != want {
				t.Errorf("%s %s, without a copy %t: got %q, want %q", c.after, c.own, noCopy, got, want)
			}
		}
	}
}

func TestActionsNameTheirOrigin(t *testing.T) {
	f := newFixture(t)
	f.apply(PutScript{"sieve.before", required + "\n\n" + `fileinto :copy "A";`}, SetVacation{Text: "Away."})
	f.activate("\ninclude \"sieve.before\";\n" + away)
	r := NewRunner(f.store)
	r.SetSite(Site{Before: f.siteRules(required+`redirect :copy "a@example.com";`, true), After: f.siteRules(required+"\n"+`fileinto "B";`, true)})
	plan, err := f.tryRun(r, f.recipient())
	f.must(err)
	origins := map[string]sieve.Origin{"redirect": plan.Redirects[0].Origin, "vacation": plan.Vacation.Origin}
	for _, c := range plan.Copies {
		origins[c.Mailbox] = c.Origin
	}
	for action, want := range map[string]string{
		"redirect": "sieve.before, line 1",
		"A":        `script "sieve.before", line 3`,
		"vacation": "the user's settings",
		"B":        "sieve.after, line 2",
	} {
		if got := origins[action].String(); got != want {
			t.Errorf("%s: got %q, want %q", action, got, want)
		}
	}
}
