package filters

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

const required = `require ["fileinto", "copy", "imap4flags", "reject", "include", "duplicate", "vacation", "enotify"];`

// failing compiles, and fails for each mail.
const failing = `fileinto "A"; reject "no";`

func (f *fixture) activate(text string) {
	f.Helper()
	f.apply(PutScript{"main", required + text}, SetActive{"main"})
}

func (f *fixture) siteRules(text string, canSend bool) SiteRules {
	file := filepath.Join(f.TempDir(), "before.sieve")
	f.must(os.WriteFile(file, []byte(text), 0o600))
	return ReadSiteRules(file, canSend)
}

func (f *fixture) tryRun(r *Runner, to mailstore.Recipient) (Plan, error) {
	const text = "Message-ID: <1@example.net>\r\n\r\n"
	m := sieve.Mail{Header: []byte(text), Text: strings.NewReader(text), Size: int64(len(text)), Now: time.Now()}
	return r.Run(f.Context(), nil, to, m, specialUses{"Unwanted": `\Junk`})
}

// specialUses are Mailboxes, with the use of each.
type specialUses map[string]string

func (u specialUses) MailboxExists(name string) (bool, error)      { return u[name] != "", nil }
func (u specialUses) HasSpecialUse(name, use string) (bool, error) { return u[name] == use, nil }

// run returns a summary of the actions for a mail.
func (f *fixture) run(r *Runner) string {
	f.Helper()
	plan, err := f.tryRun(r, f.recipient())
	f.must(err)
	var words []string
	for _, c := range plan.Copies {
		words = append(words, fmt.Sprint(c.Mailbox, c.Flags))
	}
	words = append(words, sieve.Addresses(plan.Redirects)...)
	if plan.Rejection != nil {
		words = append(words, "reject")
	}
	if plan.Vacation != nil {
		words = append(words, "vacation")
	}
	for range plan.Notifications {
		words = append(words, "notify")
	}
	for range plan.Faults {
		words = append(words, "fault")
	}
	for _, seen := range plan.Seen {
		f.must(r.History().Record(f.Context(), f.owner.Account, seen))
	}
	return strings.Join(words, " ")
}

func TestSiteRulesRunFirst(t *testing.T) {
	for _, c := range []struct{ site, own, want string }{
		{`fileinto "Junk";`, forward + `vacation "away";`, "Junk[]"},
		{`discard;`, `keep;`, ""},
		{`reject "no";`, `keep;`, "reject"},
		{`keep; stop;`, `fileinto "A"; vacation "away";`, "A[] vacation"},
		{`addflag "site";`, `fileinto :flags "own" "A";`, "A[own site]"},
		{`fileinto :copy "Archive";`, `discard;`, "Archive[]"},
		{`fileinto :copy "Archive"; redirect :copy "a@example.com";`, `reject "no";`, "reject"},
		{`redirect :copy "ann@EXAMPLE.com"; redirect :copy "a@example.com";`, forward, "ann@example.com a@example.com"},
		{`fileinto :copy "Archive";`, failing, "[] Archive[] fault"},
		{`vacation "closed"; notify "mailto:a@example.com";`, `notify "mailto:b@example.com";`, "[] vacation notify notify"},
		{`keep; reject "no";`, `reject "no";`, "[] fault"},
		{`keep; reject "no";`, `fileinto "A";`, "A[] fault"},
		{`if {`, `fileinto "A";`, "A[] fault"},
	} {
		f := newFixture(t)
		f.activate(c.own)
		r := NewRunner(f.store)
		r.SetSite(Site{Before: f.siteRules(required+c.site, true)})
		if got := f.run(r); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestReliesOnRedirects(t *testing.T) {
	for _, c := range []struct {
		site, own string
		want      bool
	}{
		{`keep;`, `discard;`, false},
		{`keep;`, forward, true},
		{`keep;`, forward + `keep;`, false},
		{`fileinto :copy "Archive";`, forward, true},
		{`fileinto :copy "Archive";`, forward + `fileinto "A";`, false},
	} {
		f := newFixture(t)
		f.activate(c.own)
		r := NewRunner(f.store)
		r.SetSite(Site{Before: f.siteRules(required+c.site, true)})
		plan, err := f.tryRun(r, f.recipient())
		if err != nil || plan.ReliesOnRedirects() != c.want {
			t.Errorf("%+v: %v, plan %+v", c, err, plan)
		}
	}
}

func TestApplies(t *testing.T) {
	f := newFixture(t)
	r := NewRunner(f.store)
	if r.Applies(f.recipient()) {
		t.Error("filters apply without any script")
	}
	for _, site := range []string{`discard;`, `if {`} {
		r.SetSite(Site{Before: f.siteRules(site, true)})
		if !r.Applies(f.recipient()) {
			t.Errorf("the site's rule %q does not apply", site)
		}
	}
	r.SetSite(Site{})
	f.activate(`discard;`)
	if !r.Applies(f.recipient()) {
		t.Error("the user's script does not apply")
	}
}

func TestSiteRemembersDuplicatesBesideUsersScript(t *testing.T) {
	f := newFixture(t)
	f.activate(`fileinto "A";`)
	r := NewRunner(f.store)
	r.SetSite(Site{Before: f.siteRules(required+`if duplicate { discard; }`, true)})
	for _, want := range []string{"A[]", ""} {
		if got := f.run(r); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReadSiteRules(t *testing.T) {
	f := newFixture(t)
	for text, fault := range map[string]string{
		"\ufeffkeep;\r\n":                     "",
		"\xff\xfek\x00e\x00e\x00p\x00;\x00":   "",
		"keep;\nif {":                         "before.sieve: line 2",
		forward:                               "sieve.smtp",
		`require "include"; include "other";`: "cannot include",
	} {
		err := f.siteRules(text, false).Err
		if (err == nil) != (fault == "") || err != nil && !strings.Contains(err.Error(), fault) {
			t.Errorf("%q: %v, want %q", text, err, fault)
		}
	}
	if ReadSiteRules(filepath.Join(t.TempDir(), "missing"), true).Err == nil {
		t.Error("a missing file is no fault")
	}
}

func TestSiteAndUserHaveTheirOwnDuplicates(t *testing.T) {
	f := newFixture(t)
	r := NewRunner(f.store)
	r.SetSite(Site{Before: f.siteRules(required+`if duplicate { addflag "again"; }`, true)})
	f.run(r)
	f.activate(`if duplicate { fileinto "Again"; }`)
	for _, want := range []string{"[again]", "Again[again]"} {
		if got := f.run(r); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// The Runner is on another node, which gets no events.
func TestCacheIsNeverOutdated(t *testing.T) {
	f := newFixture(t)
	reads := 0
	r := NewRunner(f.world.Open(memory.Node{Hook: func(_ context.Context, step memory.Step, op string) error {
		if step == memory.Before && op == "Annotations" {
			reads++
		}
		return nil
	}}))
	for _, c := range []struct {
		change Change
		want   string
		reads  int
	}{
		{PutScript{"main", required + `include :optional "part";`}, "[]", 0},
		{SetActive{"main"}, "[]", 1},
		{PutScript{"part", required + `fileinto "A";`}, "A[]", 2},
		{PutScript{"part", required + `fileinto "B";`}, "B[]", 3},
		{PutScript{"part", required + `fileinto "A";`}, "A[]", 3},
		{RenameScript{"part", "other"}, "[]", 4},
		{SetActive{"other"}, "A[]", 5},
		{SetActive{""}, "[]", 5},
	} {
		f.apply(c.change)
		for range 2 {
			if got := f.run(r); got != c.want || reads != c.reads {
				t.Errorf("%+v: got %q after %d reads", c, got, reads)
			}
		}
	}
	if r.Applies(f.recipient()) {
		t.Error("inactive scripts apply")
	}
}

func TestNewerScriptsAreNotCachedUnderAnOldDigest(t *testing.T) {
	f := newFixture(t)
	r := NewRunner(f.store)
	f.activate(`fileinto "A";`)
	atRCPT := f.recipient()
	f.activate(`fileinto "B";`)
	_, err := f.tryRun(r, atRCPT)
	f.must(err)
	f.activate(`fileinto "A";`)
	if got := f.run(r); got != "A[]" {
		t.Errorf("got %q", got)
	}
}

func TestCacheIsBounded(t *testing.T) {
	p := newProgram(Scripts{Texts: texts{"main": strings.Repeat("keep;", 10_000)}, Active: "main"})
	var c cache
	count := int(cacheSize/p.memory()) + 1
	digest := func(i int) mailstore.FilterDigest { return mailstore.FilterDigest{byte(i), byte(i >> 8)} }
	for i := range count {
		c.put(digest(i), p)
	}
	_, hasFirst := c.get(digest(0))
	_, hasSecond := c.get(digest(1))
	if hasFirst || !hasSecond || c.programs.Size() > cacheSize {
		t.Errorf("first %v, second %v, %d bytes", hasFirst, hasSecond, c.programs.Size())
	}
}

// TestIncludedScriptsAreBounded: short scripts with large regular expressions must not fill a node's memory.
func TestIncludedScriptsAreBounded(t *testing.T) {
	large := `require "regex";` + strings.Repeat(`if header :regex "a" "(abcdefghijklmnopqrstuvwxyzabcdefghijklmn){1000}" {}`, 4)
	for text, wantAll := range map[string]bool{large: false, forward: true} {
		scripts := Scripts{Active: "main", Texts: map[string]string{"main": `require "include";`}}
		for i := range 40 {
			name := fmt.Sprint("part", i)
			scripts.Texts[name] = text
			scripts.Texts["main"] += fmt.Sprintf("include %q;", name)
		}
		p := newProgram(scripts)
		if p.memory() > cacheSize || p.scripts["part0"].err != nil || (p.scripts["part39"].err == nil) != wantAll {
			t.Errorf("%.30q: %d bytes, errors %v and %v", text, p.memory(), p.scripts["part0"].err, p.scripts["part39"].err)
		}
	}
}

func TestErrorsOfTheStoreAreNoFaults(t *testing.T) {
	for _, failing := range []string{"Annotations", "EntryValue"} {
		f := newFixture(t)
		f.activate(`if duplicate { discard; }`)
		r := NewRunner(f.world.Open(memory.Node{Hook: func(_ context.Context, _ memory.Step, op string) error {
			if op == failing {
				return &mailbox.Error{Kind: mailbox.Unavailable}
			}
			return nil
		}}))
		if _, err := f.tryRun(r, f.recipient()); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%s: %v", failing, err)
		}
	}
}

func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		h, ctx, account := History{f.store}, t.Context(), f.owner.Account
		claim := func(want bool) {
			t.Helper()
			claimed, err := h.Claim(ctx, account, sieve.Seen{Key: "short", For: time.Hour})
			if err != nil || claimed != want {
				t.Errorf("claimed %v, %v; want %v", claimed, err, want)
			}
		}
		f.must(h.Record(ctx, account, sieve.Seen{Key: "long", For: 24 * time.Hour}))
		claim(true)
		time.Sleep(time.Hour - time.Second)
		claim(false)
		time.Sleep(time.Second) // a refused claim does not extend the key
		claim(true)
		f.must(h.Forget(ctx, account, "short"))
		claim(true)

		time.Sleep(time.Hour)
		f.must(h.Prune(ctx))
		left, err := f.store.EntriesOf(ctx, historyKind, account)
		if err != nil || len(left) != 1 || left[0].Key != "long" {
			t.Errorf("after Prune: %+v, %v", left, err)
		}
		if has, err := h.Has(ctx, mailbox.NewAccountID(), "long"); has || err != nil {
			t.Errorf("another account has the key: %v, %v", has, err)
		}
	})
}
