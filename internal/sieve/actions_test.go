package sieve

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestActions(t *testing.T) {
	checkOutcomes(t, newMail(letter), map[string]string{
		``:                                    "keep",
		`discard;`:                            "",
		`discard; keep; keep;`:                "keep",
		`stop; discard;`:                      "keep",
		`fileinto "A"; fileinto :copy "A";`:   "into A",
		`fileinto :copy "A";`:                 "into A; keep",
		`fileinto "inbox"; fileinto "INBOX";`: "into INBOX",
		`fileinto :create "${unset}";`:        "keep",
		`redirect :copy "B <b@c.example>";`:   "keep; redirect b@c.example",
		`redirect "\"b c\"@d.example";`:       `redirect "b c"@d.example`,
		`redirect "${unset}";`:                `line 1: "" is not a valid address`,
		`ereject "no";`:                       "reject no",
		`vacation "a";`:                       "keep; vacation",
		"vacation \"a\";\nvacation \"a\";":    "line 2: vacation is used twice for one mail",
		`reject "a"; reject "a";`:             "line 1: the mail is rejected twice",
		`keep; reject "a";`:                   "line 1: a rejected mail cannot also be kept or filed",
		`reject "a"; vacation "b";`:           "line 1: a rejected mail cannot also get a vacation reply",
		`reject "a"; redirect "b@c.example";`: "line 1: a rejected mail cannot also be redirected",

		`redirect "b@c.example"; redirect "b@C.example";`:                          "redirect b@c.example",
		`if false { keep; } elsif true { discard; } elsif true { keep; }`:          "",
		`if true { if false {} } else { discard; } if false {} else { keep; }`:     "keep",
		`notify "mailto:a@c.example"; notify "mailto:a@c.example?cc=b@c.example";`: "keep; notify [a@c.example] []; notify [] [b@c.example]",
	})
}

func TestLimitsOfActions(t *testing.T) {
	m := newMail(letter)
	for allowed, oneMore := range map[string]string{
		repeat(maxCopies, `fileinto "#";`):                    `fileinto "x";`,
		repeat(MaxRecipients, `redirect "#@b.example";`):      `notify "mailto:x@b.example";`,
		repeat(MaxRecipients, `notify "mailto:#@b.example";`): `redirect "x@b.example";`,
		repeat(maxSeen, `if duplicate :uniqueid "#" {}`):      `if duplicate {}`,
	} {
		mustRun(t, allowed, m)
		got := outcome(t, allowed+"\n"+oneMore, m)
		if !strings.HasPrefix(got, "line 2:") || !strings.Contains(got, "more than") {
			t.Errorf("%s: %s", oneMore, got)
		}
	}
}

func TestCopyHasItsArguments(t *testing.T) {
	got := mustRun(t, `set "a" "Spam"; fileinto :create :specialuse "\\Junk" "${a}"; fileinto :specialuse "\\Junk" "${a}";`, newMail(letter))
	want := []Copy{{Mailbox: "Spam", Written: "${a}", Use: `\Junk`, Create: true, Origin: Origin{Line: 1}}}
	if !reflect.DeepEqual(got.Copies, want) {
		t.Errorf("got %+v", got.Copies)
	}
}

func TestFlags(t *testing.T) {
	checkOutcomes(t, newMail(letter), map[string]string{
		`addflag ["\\SEEN Work", "work", "\\Recent", "a]", "é"];`:             `keep [\Seen Work]`,
		`addflag "a"; setflag "b c"; removeflag "B";`:                         "keep [c]",
		`addflag "a"; fileinto "A"; addflag "b"; keep :flags "";`:             "into A [a]; keep",
		`fileinto :flags "a" "A"; fileinto :flags "b" "A";`:                   "into A [b]",
		`addflag "v" "a"; addflag "v" "b"; keep :flags "${v}"; fileinto "A";`: "keep [a b]; into A",
		`addflag "a b"; if hasflag "x B" { discard; }`:                        "",
		`set "v" "a b a"; if hasflag :count "eq" ["v", "w"] "2" { discard; }`: "",
		`addflag "` + repeat(1000, "flag# ") + `";`:                           "line 1: the list of flags is too long",
	})
}

func TestVariables(t *testing.T) {
	checkOutcomes(t, newMail(letter), map[string]string{
		`set "A" "x"; reject "${a}${b}${}${a b}${1a}$${a}${${a}}";`:                                   "reject x${}${a b}${1a}$x${x}",
		`set "a" "${hex:24}"; set "b" "${a}{a}"; reject "${b}";`:                                      "reject ${a}",
		`set :upperfirst :lower "a" "éA"; set :upperfirst :lower "b" "bB"; reject "${a}${b}";`:        "reject éaBb",
		`set :length :quotewildcard "a" "é*"; reject "${a}";`:                                         "reject 3",
		`set :encodeurl "a" "a b&é+"; reject "${a}";`:                                                 "reject a%20b%26%C3%A9%2B",
		`set :quoteregex "a" "a.b"; if string :regex "axb" "${a}" { discard; }`:                       "keep",
		`if header :matches "subject" "[*] ?*" { reject "${1}|${02}|${4}"; }`:                         "reject dev|C|",
		`if string :regex "abcd" "(x)?(B|BC)" { reject "${0}|${1}|${2}"; }`:                           "reject bc||bc",
		`if string :matches "a" "*" {} if string :matches "b" "c*" {} reject "${1}";`:                 "reject a",
		`if string :matches "a" "*" {} if body :matches "*" { reject "${1}"; }`:                       "reject a",
		`set "h" "Subject"; set "k" "*café*"; if header :matches "${h}" ["x", "${k}"] { discard; }`:   "",
		`if string :count "eq" ["a", "${b}"] "1" { discard; }`:                                        "",
		`set "a" "("; if string :regex "" "${a}" {}`:                                                  `line 1: the regular expression "(" is not valid: missing closing )`,
		`set "a" "é";` + repeat(20, `set "a" "${a}${a}";`) + `set :length "a" "${a}"; reject "${a}";`: "reject 4096",
	})
	result, err := mustCompile(t, `require "fileinto"; fileinto "${a}";`).Run(newMail(letter))
	if err != nil || result.Copies[0].Mailbox != "${a}" {
		t.Errorf("without the extension: %+v, %v", result, err)
	}
}

func TestVacation(t *testing.T) {
	m := newMail(letter)
	got := *mustRun(t, `vacation :days 0 :subject "s" :from "Ann <a@b.example>" :addresses "c@b.example" :mime "t";`, m).Vacation
	want := Vacation{
		Key: got.Key, For: day, Subject: "s", From: "Ann <a@b.example>", Text: "t",
		Addresses: []string{"c@b.example"}, MIME: true, Origin: Origin{Line: 1},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
	for tag, period := range map[string]time.Duration{"": 7 * day, ":seconds 0": 0, ":days 999999G": maxPeriod} {
		got := mustRun(t, "vacation "+tag+` "a";`, m).Vacation.For
		if got != period {
			t.Errorf("%s: %v", tag, got)
		}
	}

	key := func(text, sender string) string {
		m.From = sender
		return mustRun(t, text, m).Vacation.Key
	}
	first := key(`set "v" "1"; vacation "${v}";`, "a@b.example")
	if first != key(`set "v" "2"; vacation "${v}";`, "A@b.example") {
		t.Error("the key depends on a variable, or on the case of the sender")
	}
	if first == key(`vacation "${v}";`, "c@b.example") || first == key(`vacation "other";`, "a@b.example") {
		t.Error("the key ignores the sender or the text")
	}
	if key(`vacation :handle "h" "1";`, "a@b.example") != key(`vacation :handle "h" "2";`, "a@b.example") {
		t.Error("the key ignores the handle")
	}
}

func TestNotification(t *testing.T) {
	const stranger = `set "s" "hi&to=eve@c.example";`
	for text, want := range map[string]Notification{
		`notify :importance "1" :from "a@b.example" :message "m" "MAILTO:b@c.example,%64@c.example?Subject=s&body=1+1%21&bcc=e@c.example";`: {
			To: []string{"b@c.example", "d@c.example"}, From: "a@b.example", Subject: "m", Body: "1+1!", Importance: 1,
		},
		stranger + `notify "mailto:b@c.example?subject=${s}";`: {To: []string{"b@c.example"}, Subject: "hi", Importance: 2},
		`set "a" "b@c.example"; notify "mailto:?cc=${a}";`:     {Cc: []string{"b@c.example"}, Importance: 2},
	} {
		want.Origin.Line = 1
		got := mustRun(t, text, newMail(letter)).Notifications
		if !reflect.DeepEqual(got, []Notification{want}) {
			t.Errorf("%s: got %+v", text, got)
		}
	}
}

func TestDuplicate(t *testing.T) {
	m := newMail(letter)
	first := mustRun(t, `if duplicate { discard; } if duplicate { discard; }`, m)
	if first.Copies == nil || len(first.Seen) != 1 || first.Seen[0].For != defaultDuplicatePeriod {
		t.Fatalf("the first mail: %+v", first)
	}
	m.Host = fakeHost{seen: []string{first.Seen[0].Key}}
	checkTests(t, m, map[string]bool{
		`duplicate`:                             true,
		`duplicate :header "Message-ID"`:        true,
		`duplicate :uniqueid "<1@example.net>"`: true,
		`duplicate :handle "other"`:             false,
		`duplicate :seconds 0`:                  false,
	})
	for arguments, records := range map[string]int{"": 0, ":last": 1, `:header "x-none"`: 0, `:header "x-empty"`: 0} {
		seen := mustRun(t, "if duplicate "+arguments+" {}", m).Seen
		if len(seen) != records {
			t.Errorf("duplicate %s records %v", arguments, seen)
		}
	}
}

func TestInclude(t *testing.T) {
	m := newMail(letter)
	m.Host = fakeHost{scripts: map[string]string{
		"returns":        `fileinto "A"; if true { return; } fileinto "B";`,
		"stops":          `stop;`,
		"counts":         `global "n"; set "n" "${n}x"; set "own" "inner"; if string :matches "inner" "*" { set "own" "${1}"; }`,
		"global returns": `addflag "site";`,
		"loops":          `include "loops";`,
		"loops once":     `include :once "loops once";`,
		"faulty":         "\nmove;",
	}}
	checkOutcomes(t, m, map[string]string{
		`include "returns"; fileinto "C";`: "into A; into C",
		`include "stops"; discard;`:        "keep",
		`include :global "returns";`:       "keep [site]",
		`include :optional "none";`:        "keep",
		`include "loops once";`:            "keep",
		`include "none";`:                  `line 1: the included script "none" does not exist`,
		"\n\ninclude \"faulty\";":          `line 3: in the included script "faulty", line 2: "move" is not a known command`,
		"\ninclude \"loops\";":             `line 2: in the included script "loops", line 1: the script "loops" includes itself`,

		`set "own" "outer"; include "counts"; include "counts"; include :once "counts"; reject "${global.n} ${own}${1}";`: "reject xx outer",
	})
}

type failingReader struct{ err error }

func (f failingReader) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// The caller defers the mail for such errors, so they must not become faults of the script.
func TestErrorsOfTheHostAreReturned(t *testing.T) {
	failure := errors.New("the store is down")
	m := newMail(multipart)
	m.Host = fakeHost{err: failure, scripts: map[string]string{"asks": `if mailboxexists "a" {}`}}
	m.Text = failingReader{failure}
	for _, text := range []string{
		`if not mailboxexists "a" { discard; }`, `if specialuse_exists "\\Junk" {}`, `if duplicate :uniqueid "a" {}`,
		`include "none";`, `include "asks";`, `if body "a" {}`, `foreverypart {}`, `if exists :mime :anychild "a" {}`,
	} {
		result, err := mustCompile(t, requireAll+`fileinto "A";`+text).Run(m)
		if !errors.Is(err, failure) || result.Copies != nil {
			t.Errorf("%s: %+v, %v", text, result, err)
		}
	}
}
