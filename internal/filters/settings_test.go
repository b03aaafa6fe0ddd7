package filters

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
)

func TestRefusedSettings(t *testing.T) {
	tomorrow := time.Now().Add(24 * time.Hour)
	for _, c := range []Change{
		SetVacation{Subject: "no text"},
		SetVacation{Text: " \n"},
		SetVacation{Text: "\xe4"},
		SetVacation{Text: "a\x00"},
		SetVacation{Text: strings.Repeat("x", maxVacationText+1)},
		SetVacation{Text: "a", Subject: "two\nlines"},
		SetVacation{Text: "a", Subject: strings.Repeat("ü", maxVacationSubject+1)},
		SetVacation{Text: "a", Start: tomorrow, End: tomorrow},
		SetVacation{Text: "a", End: time.Now()},
		SetVacation{Text: "a", End: tomorrow.AddDate(9000, 0, 0)},
		SetForwarding{NoCopy: true},
		SetForwarding{To: []string{"bob"}},
		SetForwarding{To: []string{"bob@example.com\u200b"}},
		SetForwarding{To: []string{"Bob <bob@example.com>"}},
		SetForwarding{To: []string{"a@example.com,b@example.com"}},
		SetForwarding{To: []string{`a@example.com"; discard; #`}},
		SetForwarding{To: slices.Repeat([]string{"a@example.com"}, sieve.MaxRecipients+1)},
	} {
		f := newFixture(t)
		if err := f.try(c); reasonOf(err) == 0 || !f.scripts().Settings.IsZero() {
			t.Errorf("%.100v: %v", c, err)
		}
	}
}

func TestSettingsEndWithoutMTA(t *testing.T) {
	f := newFixture(t)
	begin := []Change{SetVacation{Text: "Away."}, SetForwarding{To: []string{"bob@example.com"}}}
	f.apply(begin...)
	f.editor.CanSend = false
	for _, c := range begin {
		if err := f.try(c); err == nil || !strings.Contains(err.Error(), "sieve.smtp") {
			t.Errorf("%+v: %v", c, err)
		}
	}
	f.apply(SetVacation{}, SetForwarding{})
	if !f.scripts().Settings.IsZero() || f.recipient().Filter != (mailstore.FilterDigest{}) {
		t.Errorf("got %+v", f.scripts())
	}
}

func TestSettingsOutliveChangesOfScripts(t *testing.T) {
	f := newFixture(t)
	f.apply(SetForwarding{To: []string{"bob@example.com", "Bob@example.com"}})
	r := NewRunner(f.store)
	for _, c := range []Change{
		PutScript{"a", "keep;"}, SetActive{"a"}, RenameScript{"a", "b"}, SetActive{""}, DeleteScript{"b"},
		Import{Texts: texts{"c": "keep;"}, Active: "c", Digest: "1", Replace: true}, MarkExported{}, Adopt{Texts: texts{"d": "keep;"}},
	} {
		f.apply(c)
		if got := f.run(r); got != "[] bob@example.com" {
			t.Errorf("after %T: %q", c, got)
		}
	}
}

func TestStopSending(t *testing.T) {
	for script, deactivated := range map[string]string{
		`fileinto "A";`:                     "",
		"if false {" + forward + away + "}": "",
		"if false {} else {" + away + "}":   "main",
		"if false { if true {} }" + forward: "main",
		forward:                             "main",
		away:                                "main",
		`notify "mailto:a@example.com";`:    "main",
		`include "hidden";`:                 "main",
	} {
		f := newFixture(t)
		f.apply(PutScript{"hidden", forward}, SetVacation{Text: "Away."}, SetForwarding{To: []string{"bob@example.com"}})
		f.activate(script)
		var stop StopSending
		f.apply(&stop)
		s := f.scripts()
		if stop.Deactivated != deactivated || (s.Active == "") != (deactivated != "") || len(s.Texts) != 2 || !s.Forwardings().IsZero() {
			t.Errorf("%s: %+v, %+v", script, stop, s)
		}
	}
}

func TestVacationDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // it begins at midnight UTC on 1 January 2000
		f := newFixture(t)
		zone := time.FixedZone("", -5*60*60)
		v := Vacation{Text: "Away."}
		v.Start, _ = StartOfDay("2000-01-02", zone)
		v.End, _ = EndOfDay("2000-01-03", zone)
		f.apply(SetVacation(v))
		v = f.scripts().Settings.Vacation
		if v.FirstDay() != "2000-01-02" || v.LastDay() != "2000-01-03" {
			t.Errorf("got %+v", v)
		}
		const until = "until 3 January 2000 (UTC-05:00)"
		for _, step := range []struct {
			wait           time.Duration
			want, sentence string
		}{
			{29*time.Hour - time.Second, "[]", "Replies will be sent from 2 January 2000 (UTC-05:00) " + until + "."},
			{time.Second, "[] vacation", "Replies are sent " + until + "."},
			{48*time.Hour - time.Second, "[] vacation", "Replies are sent " + until + "."},
			{time.Second, "[]", "Replies were sent " + until + ", and have ended."},
		} {
			time.Sleep(step.wait)
			if got := f.run(NewRunner(f.store)); got != step.want || v.String() != step.sentence {
				t.Errorf("at %v: %q; %s", time.Now().UTC(), got, v)
			}
		}
	})
}

// FuzzSettingsTextStaysText: a reply that is accepted reaches the sender as it was typed, and does nothing else.
func FuzzSettingsTextStaysText(f *testing.F) {
	for _, seed := range []string{`"; discard; #`, `a\`, "${hex:41} ${1}", "text:\n.\n", "Grüße\n\tAnn", "/* */"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		site := newFixture(t)
		subject, _, _ := strings.Cut(text, "\n")
		if site.try(SetVacation{Subject: subject, Text: text}) != nil || text == "" {
			return
		}
		plan, err := site.tryRun(NewRunner(site.store), site.recipient())
		site.must(err)
		if plan.Vacation == nil || len(plan.Copies) != 1 || len(plan.Redirects) > 0 {
			t.Fatalf("got %+v", plan)
		}
		withLF := strings.NewReplacer("\r\n", "\n").Replace
		if plan.Vacation.Subject != subject || withLF(plan.Vacation.Text) != withLF(text) {
			t.Errorf("got %+v", plan.Vacation)
		}
	})
}
