package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/quota"
)

// A mailTally has the total numbers of one MailWork. Mailboxes and users without matching messages
// do not count.
type mailTally struct{ messages, mailboxes, users, failures, leftOut int }

// errMailFailures is the error of a command after it has printed the failures.
var errMailFailures = errors.New("some mail could not be read or changed; the reasons are above")

// eachReport does the work w with a progress bar, and calls show for each report about
// messages. It prints the failures.
func (a *app) eachReport(w admin.MailWork, show func(admin.MailReport)) (mailTally, error) {
	var t mailTally
	var bar *progress
	boxes, users := make(map[string]struct{}), make(map[string]struct{})
	err := a.each(w, func(r admin.MailReport) {
		switch {
		case r.Users > 0:
			bar = a.newProgress(int64(r.Users), "users")
		case r.UserDone:
			bar.add(r.User, 1)
		case r.Error != "":
			t.failures++
			bar.warn(display.Printable(strings.TrimSpace(r.User+" "+r.Mailbox) + ": " + r.Error))
		}
		t.leftOut += r.LeftOut
		if r.Count > 0 {
			t.messages += r.Count
			boxes[r.BoxID], users[r.User] = struct{}{}, struct{}{}
			show(r)
		}
	})
	if bar != nil {
		bar.finish()
	}
	t.mailboxes, t.users = len(boxes), len(users)
	return t, err
}

// workOnMail does the work of a subcommand and prints the result. outcome says what happens to the
// messages, such as "moved".
func (a *app) workOnMail(w *admin.MailWork, outcome string) error {
	_, err := a.countedWork(w, outcome)
	return err
}

// countedWork is workOnMail, and returns the number of messages.
func (a *app) countedWork(w *admin.MailWork, outcome string) (int, error) {
	list := []admin.MailReport{}
	out := &mailTable{Writer: tabwriter.NewWriter(a.stdout, 0, 0, 2, ' ', 0)}
	t, err := a.eachReport(*w, func(r admin.MailReport) {
		if a.json || w.Brief {
			list = append(list, r)
		} else {
			out.add(r)
		}
	})
	if a.json {
		err = errors.Join(err, printJSON(a.stdout, list))
	} else {
		out.addCounts(list)
		err = errors.Join(err, out.Flush())
		if w.DryRun || w.Do == admin.MailSearch {
			outcome = "found"
		}
		if err != nil && t.messages == 0 {
			return 0, err
		}
		fmt.Fprintf(a.stderr, "%s %s, in %s of %s\n",
			display.Count(t.messages, "message"), outcome, display.Count(t.mailboxes, "mailbox"), display.Count(t.users, "user"))
	}
	if t.leftOut > 0 {
		fmt.Fprintf(a.stderr, "%s left out: an administrator has deleted such mail for all users. "+
			"To restore it too, add --withdrawn\n", display.Count(t.leftOut, "message"))
	}
	if err == nil && t.failures > 0 {
		err = errMailFailures
	}
	return t.messages, err
}

// A mailTable prints messages in columns.
type mailTable struct {
	*tabwriter.Writer
	rows int
}

// addCounts prints the number of messages in each mailbox, by user. A large mailbox has several
// reports, and the reports of different users are mixed.
func (t *mailTable) addCounts(reports []admin.MailReport) {
	if len(reports) == 0 {
		return
	}
	slices.SortStableFunc(reports, func(a, b admin.MailReport) int { return cmp.Compare(a.User, b.User) })
	fmt.Fprintln(t, "USER\tMAILBOX\tMESSAGES")
	sum := 0
	for i, r := range reports {
		sum += r.Count
		if i+1 < len(reports) && reports[i+1].BoxID == r.BoxID {
			continue
		}
		fmt.Fprintf(t, "%s\t%s\t%d\n", r.User, r.Mailbox, sum)
		sum = 0
	}
}

// add prints the messages of a report. A report about changes has no messages and prints nothing.
func (t *mailTable) add(r admin.MailReport) {
	const together = 1000 // rows with the same column widths; the Writer keeps so many in memory
	for _, m := range r.Messages {
		deleted := !m.Deleted.IsZero()
		if t.rows == 0 && deleted {
			fmt.Fprintln(t, "USER\tMAILBOX\tUID\tDELETED\tSIZE\tFROM\tSUBJECT\tBY")
		} else if t.rows == 0 {
			fmt.Fprintln(t, "USER\tMAILBOX\tUID\tRECEIVED\tSIZE\tFROM\tSUBJECT")
		}
		date := m.Received
		if deleted {
			date = m.Deleted
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\t%s\t%s\t%s", r.User, display.Printable(r.Mailbox), m.UID, minuteOf(date),
			quota.FormatSize(m.Size), shorten(m.From, 50), shorten(m.Subject, 70))
		if deleted {
			fmt.Fprintf(t, "\t%s", cmp.Or(shorten(m.DeletedBy, 150), "-"))
		}
		fmt.Fprintln(t)
		t.rows++
		if t.rows%together == 0 {
			t.Flush() // an error appears again at the last Flush
		}
	}
}

// confirmExpunge counts the messages that w would delete, and asks on the terminal. It returns
// false if nothing is to be deleted.
func (a *app) confirmExpunge(w admin.MailWork) (bool, error) {
	if !a.hasTerminal() {
		return false, usageErrorf("there is no terminal to ask for confirmation: " +
			"use --yes to delete the messages, or --dry-run to list them")
	}
	w.DryRun, w.Brief = true, true
	t, err := a.eachReport(w, func(admin.MailReport) {})
	if err != nil {
		return false, err
	}
	if t.messages == 0 {
		fmt.Fprintln(a.stderr, "no messages found")
		if t.failures > 0 {
			return false, errMailFailures
		}
		return false, nil
	}
	question := fmt.Sprintf("Delete %s of %s?", display.Count(t.messages, "message"), display.Count(t.users, "user"))
	if w.Do == admin.MailPurge {
		question += " They cannot be restored."
	}
	err = a.confirm(question)
	return err == nil, err
}
