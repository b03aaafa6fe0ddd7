package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/smtpsink"
	"github.com/starling-mail/starling/mailbox"
)

const filteredUser = "ann@example.org"

// addFilteredUser adds a user with a password, and activates a script.
func (s *testSite) addFilteredUser(script string) mailbox.User {
	s.t.Helper()
	hash, err := s.hasher.Hash(s.t.Context(), "secret")
	s.must(err)
	u, err := s.local.AddUser(s.t.Context(), mailbox.User{Name: filteredUser, Password: hash}, nil)
	s.must(err)
	s.activateScript(u, script)
	return u
}

func (s *testSite) activateScript(u mailbox.User, script string) {
	s.t.Helper()
	editor := s.newScriptEditor(s.config.Load())
	for _, change := range []filters.Change{filters.PutScript{Name: "main", Text: script}, filters.SetActive{Name: "main"}} {
		_, err := editor.Apply(s.t.Context(), filters.Owner{Account: u.Account, Name: u.Name}, filters.Author{}, change)
		s.must(err)
	}
}

// wantActions checks what a mail for a user would do.
func (s *testSite) wantActions(user, want string) {
	s.t.Helper()
	report, err := s.lmtp.Simulate(s.t.Context(), user, "carol@example.net", strings.NewReader("Subject: hi\r\n\r\n"))
	s.must(err)
	if got := fmt.Sprint(report.Actions); !strings.HasPrefix(got, "["+want) {
		s.t.Errorf("mail for %s: %s, want %s", user, got, want)
	}
}

func TestSiteRulesFollowAReload(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("a.sieve", `require "reject"; reject "first";`)
	c := s.configure(`sieve.before = "a.sieve"`)
	s.start(c, Options{})
	s.addFilteredUser("discard;")
	s.wantActions(filteredUser, "reject first")

	s.write("a.sieve", `require "reject"; reject "second";`)
	s.wantActions(filteredUser, "reject first")
	s.reload()
	s.wantActions(filteredUser, "reject second")

	s.write("a.sieve", "keep;\nif {")
	s.reload()
	s.wantActions(filteredUser, "reject second")
	s.fails(errors.New(s.status.lastReload().Error), "sieve.before")
	s.fails(Check(c), "a.sieve: line 2")

	s.write("b.sieve", "keep;")
	s.configure(`sieve.before = "b.sieve"`)
	s.reload()
	s.wantActions(filteredUser, "discard")
}

func TestScriptsFollowTheAccount(t *testing.T) {
	t.Parallel()
	const renamed = "anna@example.org"
	s := runSite(t, "")
	s.addFilteredUser("discard;")
	administer(s, admin.BackUp{Folder: s.path("backups"), Keep: 1})

	administer(s, admin.RenameUser{User: filteredUser, To: renamed})
	s.wantActions(renamed, "discard")
	administer(s, admin.RemoveUser{User: renamed})
	administer(s, admin.RestoreUser{User: renamed})
	s.wantActions(renamed, "discard")

	administer(s, admin.RemoveUser{User: renamed})
	administer(s, admin.DeleteRemoved{User: renamed})
	_, err := s.local.AddUser(t.Context(), mailbox.User{Name: renamed}, nil)
	s.must(err)
	s.wantActions(renamed, "store INBOX")

	administer(s, admin.RestoreUserFrom{Folder: s.path("backups"), User: filteredUser})
	s.wantActions(filteredUser, "discard")
}

func TestIMAPNeitherSeesNorChangesScripts(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	u := s.addFilteredUser("keep;")
	c := s.logInByIMAP(filteredUser, "secret")
	c.succeed(t, "NOTIFY SET (personal (ServerMetadataChange))")
	s.activateScript(u, "discard;")
	for command, allowed := range map[string]bool{
		`GETMETADATA "" (DEPTH infinity) (/private /shared)`: true,
		`SETMETADATA "" (/shared/sieve/active "other")`:      true,
		`GETMETADATA "" (DEPTH infinity) /sieve`:             false,
		`GETMETADATA "" (DEPTH infinity) /`:                  false,
		`SETMETADATA "" (/sieve/digest NIL)`:                 false,
		`SETMETADATA "" (/SIEVE/active NIL)`:                 false,
	} {
		untagged, ok := c.do("%s", command)
		if ok && !allowed || strings.Contains(untagged, " /sieve") || strings.Contains(untagged, "(/sieve") {
			t.Errorf("%s: %q, OK: %v", command, untagged, ok)
		}
	}
	s.wantActions(filteredUser, "discard")
}

// A filter gets the rights that the store has, with and without a running node.
func TestFilterIntoSharedMailbox(t *testing.T) {
	t.Parallel()
	s := runSite(t, "")
	ann := s.addFilteredUser(`require "fileinto"; fileinto "Other Users/bob@example.org/INBOX";`)
	bob, err := s.local.AddUser(t.Context(), mailbox.User{Name: "bob@example.org"}, nil)
	s.must(err)
	inbox, err := s.local.Lookup(t.Context(), bob.Account, mailbox.Inbox)
	s.must(err)
	s.wantActions(filteredUser, "store INBOX")
	grant := mailbox.RightsChange{Mailbox: inbox.ID, Owner: bob.Account, To: mailbox.Grantee{User: ann.Account}}
	grant.Add = mailbox.RightLookup | mailbox.RightPost
	s.must(s.local.ChangeRights(t.Context(), grant))
	s.must(s.sharing.Refresh(t.Context()))
	s.wantActions(filteredUser, "store Other Users/bob@example.org/INBOX")
	s.stop()

	// Faulty rules of the site do not hold up the mail.
	s.write("before.sieve", "if {")
	service, err := OpenAdmin(t.Context(), s.configure(`sieve.before = "before.sieve"`), zerolog.Nop())
	s.must(err)
	defer service.Close()
	s.must(service.Deliver(t.Context(), filteredUser, "", strings.NewReader("Subject: hi\r\n\r\n")))
	inbox, err = service.Store.Lookup(t.Context(), bob.Account, mailbox.Inbox)
	if err != nil || inbox.Counts.Messages != 1 {
		t.Errorf("the shared mailbox has %d messages: %v", inbox.Counts.Messages, err)
	}
}

func TestStatusNamesAFailingMTA(t *testing.T) {
	t.Parallel()
	sink := smtpsink.New(t)
	s := runSite(t, fmt.Sprintf("sieve.smtp = %q", sink.Listen()))
	s.addFilteredUser(`redirect "ann@example.com";`)
	problems := func() (list []status.Problem) {
		for _, problem := range s.gatherFacts(storedFacts{}).Reported {
			if problem.Kind == status.MTAFailing {
				list = append(list, problem.Problem())
			}
		}
		return list
	}
	sink.Reply("ann@example.com", "454 4.7.1 Relay access denied")
	s.failsWithKind(s.deliverTo(filteredUser), mailbox.Unavailable)
	got := problems()
	if len(got) != 1 || got[0].Cause != "RCPT: 454 4.7.1 Relay access denied" || !strings.Contains(got[0].Remedy, "mynetworks") ||
		got[0].Severity != status.Warning || got[0].Users[0] != filteredUser {
		t.Errorf("problems: %+v", got)
	}
	sink.Reply("ann@example.com", "")
	s.must(s.deliverTo(filteredUser))
	if got := problems(); len(got) != 0 {
		t.Errorf("after a redirect: %+v", got)
	}
}

func TestStatusNamesFailingFilters(t *testing.T) {
	t.Parallel()
	const failing = `require "reject"; keep; reject "no";`
	s := newTestSite(t)
	s.write("after.sieve", failing)
	s.start(s.configure(`sieve.after = "after.sieve"`), Options{})
	s.addFilteredUser(failing)
	s.must(s.deliverTo(filteredUser))
	got := s.filterProblems(t.Context())
	if len(got) != 2 || got[0].Problem().Severity != status.Warning || !strings.Contains(got[0].Cause, "sieve.after") ||
		got[1].Problem().Severity != status.Note || !strings.Contains(got[1].Text, filteredUser) {
		t.Errorf("problems: %+v", got)
	}
}

func TestUserWhomASourceDeniesCanOnlyEndSettings(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	s.write("staff", filteredUser+":{PLAIN}secret::::::nologin\n")
	s.start(s.configure(sourceKeys("passwd-file", `file = "staff"`)+"\nsieve.smtp = '127.0.0.1:1'"), Options{})
	_, err := s.local.AddUser(t.Context(), mailbox.User{Name: filteredUser}, nil)
	s.must(err)
	forward := admin.SetForwarding{User: filteredUser, Forwarding: filters.Forwarding{To: []string{"ann@example.com"}}}
	administer(s, forward)
	s.wantActions(filteredUser, "redirect ann@example.com")

	forward.By = admin.SettingsAuthor{IsUser: true}
	_, err = s.admin.Do(t.Context(), forward)
	s.fails(err, "may not use filters")
	administer(s, admin.StopForwardings{User: filteredUser, By: forward.By})
	s.wantActions(filteredUser, "store INBOX")
}
