package lmtp

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

const (
	sales        = `"Other Users/team/Sales"`
	takesSubject = `if header :matches "subject" "*" { set "text" "${1}"; }`
)

func TestDestinations(t *testing.T) {
	for _, c := range []struct{ to, script, want string }{
		{"ann", `fileinto "A"; fileinto :flags "\\Seen x" "B"; keep;`, `A B[\Seen x] INBOX`},
		{"ann", `fileinto "inbox"; fileinto "Missing"; fileinto "a//b"; keep;`, "INBOX"},
		{"ann", `fileinto :flags "x" "Missing";`, "INBOX[x]"},
		{"ann", `keep :flags "x"; fileinto "Missing";`, "INBOX[x]"},
		{"ann", `keep :flags "x"; fileinto :flags "y" "INBOX";`, "INBOX[y]"},
		{"ann", `fileinto :specialuse "\\Archive" :create "Old"; fileinto :specialuse "\\Archive" "B";`, "Old"},
		{"ann+A", `keep; fileinto "A"; fileinto "Missing";`, "A"},
		{"ann+A", `fileinto "INBOX";`, "INBOX"},
		{"ann", `fileinto :create "New/Deep"; fileinto :create "A";`, "A New/Deep"},
		{"ann", `fileinto :specialuse "\\junk" :create "Junk";`, "Spam"},
		{"ann", `fileinto :specialuse "\\Archive" "B";`, "B"},
		{"ann", `fileinto :specialuse "\\Unknown" :create "New";`, "New"},
		{"ann", `fileinto :flags "\\Seen far-too-long" "A";`, "INBOX"},
		{"ann", `fileinto :flags "far-too-long" "A"; keep;`, "INBOX"},
		{"ann", `fileinto "B"; fileinto :flags "far-too-long" "A";`, "B INBOX"},
		{"ann", `fileinto "A"; reject "no";`, "INBOX"},
		{"ann", `fileinto "INBOX.A"; fileinto :create "B.go"; fileinto "INBOX.B.go";`, "A B/go"},
		{"ann", `fileinto :create "example.com";`, "example.com"},
		{"ann", `discard;`, ""},
		{"ann", `fileinto ` + sales + `; keep;`, "INBOX Sales"},
		{"ann", `fileinto :create "Other Users/team/New"; fileinto :create "Shared";`, "INBOX"},
		{"ann", takesSubject + `fileinto "Other Users/${text}/Sales";`, "INBOX"},
		{"ann", `set "all" ` + sales + `; fileinto "${all}";`, "INBOX"},
		{"ann", `set "box" "Sales"; fileinto "Other Users/team/${box}";`, "Sales"},
		{"ann", `if mailboxexists ["A", "inbox", ` + sales + `] { fileinto "B"; }`, "B"},
		{"ann", `if anyof (mailboxexists "Missing", specialuse_exists "A" "\\Junk", specialuse_exists "\\Trash") { discard; }`, "INBOX"},
		{"ann", `if allof (specialuse_exists "\\Junk", specialuse_exists "Spam" "\\Junk") { fileinto "B"; }`, "B"},
	} {
		s := newFilterSite(t)
		s.script(c.script)
		s.want(c.script, s.deliver(s.node(), c.to, letter(""))+s.stored(), "250"+c.want)
	}
}

func TestEachFlagNeedsItsRight(t *testing.T) {
	for letters, want := range map[string]string{
		"lrswt": `INBOX[\Flagged \Deleted \Seen x]`,
		"p":     "Sales",
		"is":    `Sales[\Seen]`,
		"it":    `Sales[\Deleted]`,
		"iw":    `Sales[\Flagged x]`,
	} {
		s := newFilterSite(t)
		var err error
		s.rights, err = mailbox.ParseRights(letters)
		s.must(err)
		s.script(`fileinto :flags "\\Seen \\Deleted \\Flagged x" ` + sales + `;`)
		s.want(letters, s.outcome(s.node(), letter("")), "250|"+want+"|")
	}
}

func TestGuestSetsNoSeenForTheOwner(t *testing.T) {
	s := newFilterSite(t)
	box, err := s.store.Lookup(t.Context(), s.team, "Sales")
	s.must(err)
	s.must(s.store.SetPrivateSeen(t.Context(), box.ID, true))
	s.script(`fileinto :flags "\\Seen" ` + sales + `;`)
	s.want("private \\Seen", s.outcome(s.node(), letter("")), "250|Sales|")
}

func TestFullAccounts(t *testing.T) {
	oneMessage := mailbox.Unlimited
	oneMessage.Messages = 1
	for _, c := range []struct {
		annIsLimited  bool
		script        string
		first, second string
	}{
		{false, `fileinto ` + sales + `;`, "250|Sales|", "250|INBOX Sales|"},
		{true, `fileinto ` + sales + `; fileinto "A"; fileinto "B";`, "250|A Sales|", "452|A Sales|"},
	} {
		s := newFilterSite(t)
		limited := s.team
		if c.annIsLimited {
			limited = s.ann
		}
		s.must(s.store.SetQuota(t.Context(), limited, &oneMessage))
		s.script(c.script)
		s.want(c.script, s.outcome(s.node(), letter("")), c.first)
		s.want(c.script, s.outcome(s.node(), letter("")), c.second)
	}
}

func TestCreateLimit(t *testing.T) {
	s := newFilterSite(t)
	existing, err := s.store.List(t.Context(), s.ann)
	s.must(err)
	for i := len(existing); i < createLimit-1; i++ {
		_, err := s.store.Create(t.Context(), s.ann, fmt.Sprint(i), nil)
		s.must(err)
	}
	s.script(`fileinto :create "Last"; fileinto :create "Beyond"; fileinto :create "A";`)
	s.want("at the limit", s.outcome(s.node(), letter("")), "250|A INBOX Last|")
	if box, err := s.store.Lookup(t.Context(), s.ann, "Last"); err != nil || !box.Subscribed {
		t.Errorf("the new mailbox is not subscribed: %v", err)
	}
}

// After a temporary error nothing is stored, sent or recorded, so the next attempt does everything once.
func TestFailingStoreDefers(t *testing.T) {
	for _, method := range []string{"Annotations", "EntryValue", "Lookup", "List", "Create", "Append"} {
		s := newFilterSite(t)
		s.script(`if duplicate { discard; stop; } fileinto "A"; fileinto :create "New"; redirect "ann@example.com"; vacation "away";`)
		node := s.node()
		s.fail(method, mailbox.Unavailable)
		s.want(method, s.outcome(node, letter("")), "451||")
		s.fail(method, mailbox.Other)
		s.want(method, s.outcome(node, letter("")), "250|A New|"+annAtHome+" "+stranger)
		s.want(method, s.outcome(node, letter("")), "250|A New|")
		s.wantLog("mail discarded by a filter")
	}
}

func TestFailingHistoryDefersNoDeliveredMail(t *testing.T) {
	s := newFilterSite(t)
	s.script(`if duplicate { discard; } redirect :copy "ann@example.com"; vacation "away";`)
	s.fail("ChangeEntry", mailbox.Unavailable)
	s.want("without claims", s.outcome(s.node(), letter("")), "250|INBOX|"+annAtHome)
}

func TestReject(t *testing.T) {
	s := newFilterSite(t)
	s.script("reject \"Grüße,\r\n250 no " + strings.Repeat("x", 600) + `";`)
	server := newTestServer(t, s.configure)
	replies := send(t, server.client(t), stranger, letter(""), "ann@example.org", "team@example.org")
	s.want("replies", fmt.Sprint(replies), "map[ann@example.org:550 5.7.1 team@example.org:]")
	s.want("copies", s.stored(), "INBOX")
	s.wantLog("rejected by a filter")

	err := server.Deliver(t.Context(), "ann", stranger, reader(letter("")))
	text := server.status(err).Error()
	if !errors.Is(err, filters.ErrRejected) || !strings.Contains(text, "Gr??e, 250 no xxx") || len(text) > 500 {
		t.Errorf("%v, reply %q", err, text)
	}
}

func TestFiltersSeeTheEndOfALongHeader(t *testing.T) {
	s := newFilterSite(t)
	s.script(`if exists "X-Spam" { fileinto "Spam"; }`)
	padding := strings.Repeat("X-Padding: "+strings.Repeat("x", 900)+"\r\n", 2*spoolMemory/900)
	s.want("long header", s.outcome(s.node(), letter(padding+"X-Spam: Yes\r\n")), "250|Spam|")
	s.want("no header", s.outcome(s.node(), "\r\nX-Spam: Yes\r\n\r\n"), "250|INBOX Spam|")
	s.want("no body", s.outcome(s.node(), padding+"X-Spam: Yes\r\n"), "250|INBOX Spam Spam|")
}

// The mark of spam may be in the part that filters cannot read.
func TestTooLongHeaderIsOnlyStored(t *testing.T) {
	for _, padding := range []string{strings.Repeat("a:\r\n", maxHeaderLines), strings.Repeat("X: "+strings.Repeat("x", 900)+"\r\n", maxHeader/900)} {
		s := newFilterSite(t)
		s.script(`redirect "ann@example.com"; vacation "away"; discard;`)
		s.want(len(padding), s.outcome(s.node(), letter(padding)), "250|INBOX|")
		s.wantLog("the header is too long")
	}
}

func TestNoticeIsNotFiltered(t *testing.T) {
	s := newFilterSite(t)
	s.script(`redirect "ann@example.com"; notify "mailto:phone@example.com";`)
	s.must(s.node().DeliverNotice(t.Context(), "ann", reader(letter(""))))
	s.want("notice", s.stored()+"|"+s.sent(), "INBOX|")
}

func TestSimulate(t *testing.T) {
	for _, c := range []struct{ to, header, script, want string }{
		{"team", "", `discard;`, "store INBOX"},
		{"ann+Sent", "", `keep;`, "store INBOX"},
		{"ann", "", `discard;`, "discard"},
		{"ann", "", `reject "no";`, "reject no"},
		{"ann", "", `redirect "ann@example.com"; vacation "away"; notify "mailto:a@example.com";`,
			"redirect ann@example.com; vacation carol@example.net; notify a@example.com"},
		{"ann", "Precedence: bulk\r\n" + redirectedFrom + ": ann@example.org\r\n", `redirect "ann@example.com"; vacation "away";`,
			"no redirect ann@example.com: X-Sieve-Redirected-From names the user; no vacation carol@example.net: the mail has Precedence; store INBOX"},
		{"ann", "", `if not duplicate { fileinto :create :flags "x" "New"; fileinto "Missing"; }`,
			`store New (x): the mailbox would be created; store INBOX: "Missing" is not used, because it does not exist`},
	} {
		s := newFilterSite(t)
		s.script(c.script)
		for range 2 { // the first run changes nothing
			report, err := s.node().Simulate(t.Context(), c.to, stranger, reader(letter(c.header)))
			s.must(err)
			var lines []string
			for _, action := range report.Actions {
				isKeep := action.Kind == "store" && action.Target == "INBOX"
				if !isKeep && !strings.HasPrefix(action.Rule, `script "main", line `) {
					t.Errorf("%+v does not name its rule", action)
				}
				action.Rule = ""
				lines = append(lines, action.String())
			}
			s.want(c.script, strings.Join(lines, "; "), c.want)
		}
		s.want(c.script, s.stored()+s.sent(), "")
	}
}
