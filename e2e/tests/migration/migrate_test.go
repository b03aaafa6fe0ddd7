//go:build unix

package migration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/internal/migration"
)

// modes has the further keys of [[upstream]] for each mode.
var modes = map[string]map[string]any{
	"track": nil,
	"relay": {"mode": "relay", "keep_separator": true},
}

// TestMigrate moves a working user to another Dovecot, to the built-in store, and back.
func TestMigrate(t *testing.T) {
	t.Parallel()
	l := startLab(t, 2, userNames(1), nil)
	ada := newUser(t, l.nodes, e2e.User, 20)
	ada.verify(t)

	results, err := l.tryMigrate(t, "new", e2e.User, "--dry-run")
	if err != nil || results[0].Outcome != migration.Planned || results[0].Messages != 23 {
		t.Errorf("got %+v and %v, want 23 messages planned", results, err)
	}
	failed := l.wantRefusal(t, "--allow-new-uids", "new", e2e.User, "--copy", l.renumberingCopier(t))
	if failed.PausedSeconds != 0 {
		t.Errorf("got a pause of %v s before the consent, want none", failed.PausedSeconds)
	}
	l.empty(t, "new", e2e.User)
	failed = l.wantRefusal(t, "differs", "new", e2e.User, "--copy", "true")
	e2e.WantOutput(t, strings.Join(failed.Differences, "\n"), "Entwürfe: missing at the target")
	l.empty(t, "new", e2e.User)

	for _, target := range []string{"new", "local", "old"} {
		if target == "old" {
			l.wantRefusal(t, "in use", target, e2e.User)
			l.empty(t, target, e2e.User)
		}
		l.reorganize(t, target)
		before := mailboxes(t, l)
		idler := e2e.Idling(t, l.nodes[1], false)
		stop := work(t, 50*time.Millisecond, ada)
		t.Logf("%+v", l.migrate(t, target, e2e.User))
		e2e.Must(t, idler.UntilBye())
		stop()
		ada.verify(t)
		if got := mailboxes(t, l); got != before {
			t.Errorf("at %s: got the mailboxes\n%s\nwant\n%s", target, got, before)
		}
		e2e.WantOutput(t, e2e.Administer(t, l.nodes[1], "", "who", e2e.User), "was migrated", "to "+target)
		if target != "old" {
			l.checkAfterSwitch(t, ada, target)
		}
	}
	e2e.Administer(t, l.nodes[0], "", "upstream", "move", e2e.User, "--back")
	ada.verify(t)
}

// reorganize changes the user's mailboxes after a run that has copied them, and whose pause has expired.
func (l *lab) reorganize(t *testing.T, target string) {
	t.Helper()
	change := func(commands ...string) {
		c := e2e.RawLogin(t, l.nodes[0].IMAP)
		defer c.Conn.Close()
		for _, command := range commands {
			c.Command(t, strings.ReplaceAll(command, "@", target))
		}
	}
	change("CREATE @/renamed", "CREATE @/again", "CREATE @/deleted", "SUBSCRIBE @/again",
		"SELECT INBOX", "UID COPY 1 @/renamed", "UID COPY 2 @/again", "UID COPY 3 @/deleted")
	l.wantRefusal(t, "--max-pause", target, e2e.User, "--max-pause", "1ms")
	change("RENAME @/renamed @/other", "DELETE @/again", "DELETE @/deleted", "UNSUBSCRIBE @/again", "CREATE @/again",
		"SELECT INBOX", "UID COPY 4 @/again")
}

// mailboxes describes the user's subscriptions, and the mailboxes other than INBOX.
func mailboxes(t *testing.T, l *lab) string {
	t.Helper()
	c := e2e.RawLogin(t, l.nodes[1].IMAP)
	defer c.Conn.Close()
	var lines []string
	for _, line := range c.Command(t, `LIST "" * RETURN (SUBSCRIBED STATUS (MESSAGES UIDNEXT))`) {
		line = strings.ReplaceAll(line, `"`, "")
		if strings.HasPrefix(line, "* STATUS") && !strings.Contains(line, "INBOX") {
			lines = append(lines, line)
		} else if strings.Contains(line, `\Subscribed`) {
			lines = append(lines, line[strings.LastIndexByte(line, ' '):])
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// renumberingCopier returns a program that copies once, and gives INBOX another UIDVALIDITY.
func (l *lab) renumberingCopier(t *testing.T) string {
	doveadm := quote(l.dovecots["new"].DoveadmCommand())
	const once = `test -e "$0.done" && exit; touch "$0.done"` + "\n"
	return script(t, once+l.copier(t, "new")+doveadm+`mailbox update -u "$IMAPD_TARGET_USER" --uid-validity 7 INBOX`)
}

// checkAfterSwitch checks late mail at the source, and the guard of the decision.
func (l *lab) checkAfterSwitch(t *testing.T, u *user, target string) {
	t.Helper()
	if _, err := l.nodes[0].Run(t.Context(), "", "upstream", "move", u.name, "--back"); err == nil {
		t.Fatal("the decision was dropped, although the configuration leads elsewhere")
	}
	e2e.DeliverAt(t, l.nodes[1].LMTP, "ada+detail@example.org", e2e.Mail("detail-"+target))
	u.mails["detail-"+target] = true

	source := l.dovecots[map[string]string{"new": "old", "local": "new"}[target]]
	e2e.DeliverAt(t, source.LMTP, u.name, e2e.Mail("late-"+target))
	results, err := l.tryMigrate(t, target, u.name)
	late := results[0].Late
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || len(late) != 1 || late[0].Messages != 1 {
		t.Fatalf("got %+v and %v, want one late message and the exit code 3", results, err)
	}
	if target == "local" {
		password := filepath.Join(l.dir, "password")
		e2e.Administer(t, l.nodes[0], "", "import", u.name, "--from", "imap://"+source.IMAP, "--password-file", password)
	} else {
		here := strings.NewReplacer("doveadm", quote(l.dovecots[target].DoveadmCommand()), "old.example.org", "127.0.0.1",
			"993", e2e.Port(source.IMAP), "alice@example.org", u.name, "651:653", late[0].UIDs)
		e2e.Run(t, script(t, here.Replace(e2e.BlockWith(t, guide, "mailbox INBOX uid"))))
	}
	u.mails["late-"+target] = true
	u.verify(t)
}

// TestMigrateMany moves 50 working users behind three nodes. The pauses are logged, since they depend on
// the machine's load.
func TestMigrateMany(t *testing.T) {
	e2e.SkipIfShort(t)
	// At the rate of the measurement, the users' work leaves a busy machine little time to migrate them.
	interval := 4 * time.Second
	if *measurePauses {
		interval = time.Second
	}
	for _, mode := range slices.Sorted(maps.Keys(modes)) {
		t.Run(mode, func(t *testing.T) {
			names := userNames(50)
			l := startLab(t, 3, names, modes[mode])
			var users []*user
			for _, name := range names {
				users = append(users, newUser(t, l.nodes, name, 100))
			}
			list := e2e.WriteFile(t, l.dir, "users", strings.Join(names, "\n"))
			renames := fmt.Sprint("--allow-renames=", mode == "relay") // see TestMigrateClients
			for _, target := range []string{"new", "local"} {
				stop := work(t, interval, users...)
				logPauses(t, target, l.migrate(t, target, "--user-list", list, "--parallel", "2", renames))
				stop()
				for _, u := range users {
					u.verify(t)
				}
			}
			l.empty(t, "old", e2e.User)
			stop := work(t, 50*time.Millisecond, users[0])
			logPauses(t, "old", l.migrate(t, "old", e2e.User, renames))
			stop()
			users[0].verify(t)
		})
	}
}

func logPauses(t *testing.T, target string, results []migration.Result) {
	var pauses []float64
	for _, r := range results {
		pauses = append(pauses, r.PausedSeconds)
	}
	slices.Sort(pauses)
	load, _ := os.ReadFile("/proc/loadavg") // only Linux has it
	t.Logf("to %s: median pause %.2f s, longest %.2f s; load %s", target, pauses[len(pauses)/2], pauses[len(pauses)-1], load)
}

// TestMigrateClients checks that real clients download nothing again.
func TestMigrateClients(t *testing.T) {
	e2e.SkipIfShort(t)
	e2e.Need(t, "python3", "thunderbird", "mbsync")
	for _, mode := range slices.Sorted(maps.Keys(modes)) {
		t.Run(mode, func(t *testing.T) {
			l := startLab(t, 3, userNames(1), modes[mode])
			newUser(t, l.nodes, e2e.User, 20)
			n := l.nodes[1]
			if mode == "relay" { // Thunderbird would use UTF-8 for the name only in the built-in store
				l.wantRefusal(t, "--allow-renames", "local", e2e.User)
				c := e2e.RawLogin(t, n.IMAP)
				for _, command := range []string{"RENAME Entw&APw-rfe Plans", "UNSUBSCRIBE Entw&APw-rfe", "SUBSCRIBE Plans"} {
					c.Command(t, command)
				}
			}
			maildir := t.TempDir()
			rc := e2e.WriteFile(t, l.dir, "mbsyncrc", fmt.Sprintf(e2e.Mbsyncrc, e2e.Port(n.IMAPS), e2e.User, e2e.Password, n.CertFile, maildir))
			steps := []string{"--imap", n.IMAP}
			for _, target := range []string{"new", "local", "old"} {
				program := "mbsync -c " + rc + " all\n"
				if target == "old" {
					program += fmt.Sprintf("mv %s %[1]s.aside\n", l.dovecots[target].Mail("ada"))
				}
				program += quote(slices.Concat([]string{e2e.Binary, "-c", l.nodes[0].ConfigFile}, l.command(t, target, e2e.User))) + "\n"
				program += "mbsync -Dn -c " + rc + " all > " + rc + ".log\n" // its commands
				program += "grep -q SELECT " + rc + ".log\n"
				program += "if grep BODY " + rc + ".log; then exit 1; fi\n"
				steps = append(steps, "move", script(t, program))
			}
			e2e.Thunderbird(t, steps...)
		})
	}
}

// TestExportKeepsModSeqs lets Dovecot serve an export to a client that knows Starling's mod-sequence.
func TestExportKeepsModSeqs(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{NoSync: true}, e2e.User)
	n := e2e.StartNode(t, nil)
	c := e2e.RawLogin(t, n.IMAP)
	c.Append(t, "01-Jan-2020 00:00:00 +0000", e2e.Mail("one"))
	c.Command(t, "SELECT INBOX")
	for range 10 {
		c.Command(t, `STORE 1 +FLAGS (\Seen)`)
		c.Command(t, `STORE 1 -FLAGS (\Seen)`)
	}
	known := c.Answer(t, "SELECT INBOX (CONDSTORE)")
	c.Command(t, `STORE 1 +FLAGS (\Flagged)`)
	folder := filepath.Join(t.TempDir(), "export")
	e2e.Administer(t, n, "", "export", e2e.User, folder)
	e2e.Must(t, d.SetMail("ada", folder))

	c = e2e.RawLogin(t, d.IMAP)
	c.Command(t, "ENABLE QRESYNC")
	validity := number(known, "UIDVALIDITY")
	answer := c.Answer(t, fmt.Sprintf("SELECT INBOX (QRESYNC (%d %d))", validity, number(known, "HIGHESTMODSEQ")))
	e2e.WantOutput(t, answer, fmt.Sprint("UIDVALIDITY ", validity), `FETCH (UID 1 FLAGS (\Flagged`)
	if strings.Contains(d.Log(), "Error") {
		t.Errorf("Dovecot complains:\n%s", d.Log())
	}
}
