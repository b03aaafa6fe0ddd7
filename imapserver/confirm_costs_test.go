package imapserver_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/starling-mail/starling/mailbox"
)

// confirmations returns the number of calls that read a user or rights.
func confirmations(calls []string) int {
	isOther := func(call string) bool { return call != "User" && call != "ACL" }
	return len(slices.DeleteFunc(calls, isOther))
}

// newMail stands for a delivery in a list of commands.
const newMail = ""

// TestQueriesToConfirm counts the queries of each command on a shared store. The embedded store needs none.
func TestQueriesToConfirm(t *testing.T) {
	steps := []struct {
		command      string
		owner, guest int
	}{
		{"NOOP", 0, 0},
		{"NAMESPACE", 0, 0},
		{`STATUS "~Work" (MESSAGES UNSEEN)`, 0, 2},
		{`LIST "" * RETURN (STATUS (MESSAGES))`, 0, 2},
		{`LSUB "" *`, 0, 2},
		{selectWork, 0, 2},
		{"NOOP", 0, 0},
		{"FETCH 1 BODY.PEEK[]", 1, 2},
		{"FETCH 1:* BODY.PEEK[]", 0, 0},
		{"UID FETCH 1:* FLAGS", 0, 0},
		{"FETCH 1 BODY[]", 0, 2},
		{"SEARCH TEXT old", 0, 0},
		{"UID SORT (DATE) UTF-8 ALL", 0, 0},
		{newMail, 0, 0},
		{"NOOP", 0, 0},
		{"FETCH 1 BODY.PEEK[]", 0, 0},
		{"SEARCH 1 TEXT old", 0, 0},
		{"SEARCH TEXT old", 1, 2},
		{"FETCH 2 BODY.PEEK[]", 0, 0},
		{`STORE 1 +FLAGS (\Deleted)`, 0, 2},
		{"EXPUNGE", 1, 2},
		{`APPEND "~Work" {1+}` + "\r\nx", 0, 5},
		{notifyNew, 0, 0},
		{newMail, 1, 2},
		{"NOOP", 0, 0},
		{`EXAMINE "~Work"`, 0, 2},
		{"CLOSE", 0, 0},
	}
	for user, prefix := range map[string]string{"alice": "", "bob": "Other Users/alice/"} {
		onLateNodes(t, func(t *testing.T, n *lateNode) {
			n.setRights("alice", "bob", mailbox.AllRights)
			n.fallBehind()
			c := n.login(user + " x")
			n.takeCalls()
			for _, step := range steps {
				if step.command == newMail {
					n.deliver("alice", "new")
				} else {
					n.ok(c, strings.ReplaceAll(step.command, "~", prefix))
				}
				want := step.owner
				if user == "bob" {
					want = step.guest
				}
				if !n.isShared {
					want = 0
				}
				if got := confirmations(n.takeCalls()); got != want {
					t.Errorf("%s, %q: %d queries, want %d", user, step.command, got, want)
				}
			}
		})
	}
}

// TestMarkCostsOneQuery: a change that ends no session is read only once.
func TestMarkCostsOneQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLateNode(t, false)
		n.fallBehind()
		c := n.login("bob x")
		n.update("bob", mailbox.UserChange{Aliases: new([]string{"robert", "bobby"})})
		n.takeCalls()
		for _, command := range []string{"SELECT Work", "FETCH 1 BODY[]", "CREATE New"} {
			n.ok(c, command)
		}
		if got := confirmations(n.takeCalls()); got != 1 {
			t.Errorf("%d queries", got)
		}
	})
}

// TestQueriesOfGuestList: the number of queries does not grow with the number of shared mailboxes.
func TestQueriesOfGuestList(t *testing.T) {
	var queries []int
	for _, folders := range []int{1, 200} {
		synctest.Test(t, func(t *testing.T) {
			n := startLateNode(t, true)
			n.setRights("alice", "bob", mailbox.AllRights)
			n.fallBehind()
			alice, bob := n.login("alice x"), n.login("bob x")
			for i := range folders {
				n.ok(alice, fmt.Sprint("CREATE Work/", i))
			}
			n.takeCalls()
			if got := strings.Count(n.ok(bob, `LIST "" *`), "alice/Work/"); got != folders {
				t.Errorf("%d of %d folders are listed", got, folders)
			}
			queries = append(queries, len(n.takeCalls()))
		})
	}
	if queries[0] != queries[1] {
		t.Errorf("queries for few and for many folders: %v", queries)
	}
}

// TestQueriesForHiddenMailbox: the time of the answer must not reveal that a mailbox exists.
func TestQueriesForHiddenMailbox(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		n.setRights("alice", "bob", mailbox.AllRights)
		n.fallBehind()
		n.ok(n.login("alice x"), "CREATE Hidden")
		bob := n.login("bob x")
		queries := func(name string) int {
			n.takeCalls()
			n.run(bob, `STATUS "Other Users/alice/`+name+`" (MESSAGES)`)
			return confirmations(n.takeCalls())
		}
		if hidden, missing := queries("Hidden"), queries("Missing"); hidden != missing {
			t.Errorf("%d queries for a hidden mailbox, %d for a missing one", hidden, missing)
		}
	})
}
