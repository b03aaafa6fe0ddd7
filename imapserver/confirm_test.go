package imapserver_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// A revocation takes the access to an owner's mailbox Work from a login.
type revocation struct {
	name   string
	login  string // the arguments of LOGIN
	user   string
	owner  string
	give   func(*lateNode) // may be nil
	revoke func(*lateNode)
}

// prefix returns the beginning of the names that the user sees for the owner's mailboxes.
func (r *revocation) prefix() string {
	switch r.owner {
	case r.user:
		return ""
	case "shared":
		return "Shared/"
	}
	return "Other Users/" + r.owner + "/"
}

func changeUser(user string, change mailbox.UserChange) func(*lateNode) {
	return func(n *lateNode) { n.update(user, change) }
}

func giveRights(grantee string, rights mailbox.Rights) func(*lateNode) {
	return func(n *lateNode) { n.setRights("alice", grantee, rights) }
}

// loginRevocations end a login of bob, in his own mailbox and as a guest.
func loginRevocations() (list []revocation) {
	for _, r := range []revocation{
		{name: "password", login: "bob x", revoke: changeUser("bob", mailbox.UserChange{Password: new("other")})},
		{name: "app password", login: "bob app", revoke: changeUser("bob", mailbox.UserChange{RemoveAppPassword: new("Phone")})},
		{name: "lock", login: "bob x", revoke: changeUser("bob", mailbox.UserChange{Locked: new(true)})},
		{name: "lock with app password", login: "bob app", revoke: changeUser("bob", mailbox.UserChange{Locked: new(true)})},
		{name: "disable", login: "bob x", revoke: changeUser("bob", mailbox.UserChange{Disabled: new(true)})},
		{name: "rename", login: "bob x", revoke: changeUser("bob", mailbox.UserChange{Name: new("bert")})},
		{name: "alias of login", login: "robert x", revoke: changeUser("bob", mailbox.UserChange{Aliases: new([]string{})})},
		{name: "password of agent", login: `"bob*root" x`, revoke: changeUser("root", mailbox.UserChange{Password: new("other")})},
		{name: "role of agent", login: `"bob*root" x`, revoke: changeUser("root", mailbox.UserChange{Admin: new(false)})},
	} {
		r.user, r.owner = "bob", "bob"
		list = append(list, r)
		r.name += " of a guest"
		r.owner, r.give = "alice", giveRights("bob", mailbox.AllRights)
		list = append(list, r)
	}
	return list
}

// rightsRevocations take the rights from a guest.
func rightsRevocations() []revocation {
	joinTeam := func(n *lateNode) {
		n.must(n.admin.ChangeMembers(n.t.Context(), "$team", []mailbox.AccountID{n.accounts["bob"]}, nil))
		n.setRights("alice", "$team", mailbox.AllRights)
	}
	leaveTeam := func(n *lateNode) {
		n.must(n.admin.ChangeMembers(n.t.Context(), "$team", nil, []mailbox.AccountID{n.accounts["bob"]}))
	}
	remove := func(n *lateNode) {
		n.must(n.admin.RemoveUser(n.t.Context(), named.Account(n.t.Context(), n.admin, "bob"), nil))
	}
	list := []revocation{
		{name: "rights", give: giveRights("bob", mailbox.AllRights), revoke: giveRights("bob", 0)},
		{name: "all rights but p", give: giveRights("bob", mailbox.AllRights), revoke: giveRights("bob", mailbox.RightPost)},
		{name: "rights of anyone", give: giveRights("anyone", mailbox.AllRights), revoke: giveRights("anyone", 0)},
		{name: "rights of alias", give: giveRights("robert", mailbox.AllRights), revoke: giveRights("robert", 0)},
		{name: "alias", give: giveRights("robert", mailbox.AllRights), revoke: changeUser("bob", mailbox.UserChange{Aliases: new([]string{})})},
		{name: "rights of group", give: joinTeam, revoke: giveRights("$team", 0)},
		{name: "membership", give: joinTeam, revoke: leaveTeam},
		{name: "removal", give: giveRights("anyone", mailbox.AllRights), revoke: remove},
	}
	for i := range list {
		list[i].login, list[i].user, list[i].owner = "bob x", "bob", "alice"
	}
	return append(list, revocation{
		name:   "role",
		login:  "root x",
		user:   "root",
		owner:  "shared",
		give:   func(n *lateNode) { n.setRights("shared", "alice", mailbox.RightLookup) },
		revoke: changeUser("root", mailbox.UserChange{Admin: new(false)}),
	})
}

// A way is one to read the mail that is stored after a revocation, or to write. In its texts, ~ stands for
// revocation.prefix, ^ for the same in a URL, and @ for the user.
type way struct {
	name   string
	before []string // commands
	begin  string   // is sent before the revocation
	rest   string   // is sent after the new mail
	shows  string   // the text that the client gets; empty for a write

	onlyGuests bool // owners need no confirmation
	isStore    bool // owners need none on a shared store
}

const (
	secret     = "confidential"
	selectWork = `SELECT "~Work"`
	notifyNew  = "NOTIFY SET (SELECTED (MessageNew (BODY.PEEK[]) MessageExpunge))"
	hearOfMail = "t NOOP\r\n"
)

var (
	inWork      = []string{selectWork}
	withDeleted = []string{selectWork, `STORE 1 +FLAGS (\Deleted)`}
)

var waysToRead = []way{
	{name: "FETCH", before: inWork, rest: hearOfMail + "t FETCH 1:* BODY.PEEK[]\r\n", shows: secret},
	{name: "FETCH again", before: []string{selectWork, "FETCH 1 BODY.PEEK[]"}, rest: hearOfMail + "t UID FETCH 2 ENVELOPE\r\n", shows: secret},
	{name: "PREVIEW", before: inWork, rest: hearOfMail + "t FETCH * PREVIEW\r\n", shows: secret},
	{name: "EXAMINE", rest: "t EXAMINE \"~Work\"\r\nt FETCH 2 BODY[]\r\n", shows: secret},
	{name: "SEARCH", before: inWork, rest: hearOfMail + "t SEARCH TEXT " + secret + "\r\n", shows: "* SEARCH 2"},
	{name: "SORT", before: inWork, rest: hearOfMail + "t SORT (SUBJECT) UTF-8 ALL\r\n", shows: "* SORT 2 1"},
	{name: "THREAD", before: inWork, rest: hearOfMail + "t THREAD ORDEREDSUBJECT UTF-8 ALL\r\n", shows: "(2)"},
	{name: "ESEARCH", begin: "t ESEARCH IN (mailboxes \"~Work\") TEXT {4}\r\n", rest: "conf\r\n", shows: "ALL 2"},
	{name: "NOTIFY", before: []string{selectWork, notifyNew}, shows: secret},
	{name: "NOTIFY in IDLE", before: []string{selectWork, notifyNew}, begin: "t IDLE\r\n", shows: secret},
	{name: "NOTIFY after a search", before: []string{selectWork, notifyNew}, begin: "t UID SEARCH TEXT {1}\r\n", rest: "x\r\n", shows: secret},
	{name: "NOTIFY after STATUS", before: []string{selectWork, notifyNew}, begin: "t STATUS {5}\r\n", rest: "INBOX (UNSEEN)\r\n", shows: secret},
	{name: "search context", before: []string{selectWork, "SEARCH RETURN (UPDATE) TEXT " + secret}, rest: hearOfMail, shows: "ADDTO"},
	{name: "sort context", before: []string{selectWork, "SORT RETURN (UPDATE) (SUBJECT) UTF-8 ALL"}, rest: hearOfMail, shows: "ADDTO"},
	{name: "GENURLAUTH", rest: "t GENURLAUTH \"imap://@%40/^Work/;UID=2;URLAUTH=authuser\" INTERNAL\r\n", shows: "* GENURLAUTH"},
	{name: "STATUS", rest: "t STATUS \"~Work\" (MESSAGES)\r\n", shows: "MESSAGES 2", onlyGuests: true},
	{name: "LIST", rest: "t LIST \"\" * RETURN (STATUS (MESSAGES))\r\n", shows: "MESSAGES 2", onlyGuests: true},
	{name: "SELECT", rest: "t " + selectWork + "\r\n", shows: "2 EXISTS", onlyGuests: true},
}

var waysToWrite = []way{
	{name: "APPEND", rest: "t APPEND \"~Work\" {1+}\r\nx\r\n"},
	{name: "slow APPEND", begin: "t APPEND \"~Work\" {1}\r\n", rest: "x\r\n"},
	{name: "slow MULTIAPPEND", begin: "t APPEND \"~Work\" {1+}\r\nx {1}\r\n", rest: "y\r\n"},
	{name: "slow REPLACE", before: inWork, begin: "t REPLACE 1 \"~Work\" {1}\r\n", rest: "x\r\n"},
	{name: "CATENATE by UID", before: inWork, begin: "t APPEND INBOX CATENATE (TEXT {1}\r\n", rest: "x URL \";UID=2\")\r\n"},
	{name: "CATENATE by name", begin: "t APPEND INBOX CATENATE (TEXT {1}\r\n", rest: "x URL \"/^Work/;UID=2\")\r\n"},
	{name: "COPY of new mail", before: inWork, rest: hearOfMail + "t COPY 2 INBOX\r\n"},
	{name: "slow COPY", before: inWork, begin: "t COPY 1 {5}\r\n", rest: "INBOX\r\n"},
	{name: "slow MOVE", before: inWork, begin: "t UID MOVE 1 {5}\r\n", rest: "INBOX\r\n"},
	{name: "COPY into it", before: []string{"APPEND INBOX {1+}\r\nx", "SELECT INBOX"}, rest: "t COPY 1 \"~Work\"\r\n"},
	{name: "slow STORE", before: inWork, begin: "t STORE 1 +FLAGS (", rest: "\\Flagged)\r\n", isStore: true},
	{name: "FETCH that marks", before: []string{selectWork, "FETCH 1 BODY.PEEK[]"}, rest: "t FETCH 1 BODY[]\r\n", isStore: true},
	{name: "EXPUNGE", before: withDeleted, begin: "t EXPUNGE", rest: "\r\n"},
	{name: "UID EXPUNGE", before: withDeleted, begin: "t UID EXPUNGE 1", rest: "\r\n"},
	{name: "CLOSE", before: withDeleted, begin: "t CLOSE", rest: "\r\n"},
	{name: "CREATE", begin: "t CREATE \"~Work/New", rest: "\"\r\n"},
	{name: "DELETE", begin: "t DELETE \"~Work", rest: "\"\r\n"},
	{name: "RENAME", before: []string{`CREATE "~Work/A"`}, begin: "t RENAME \"~Work/A\" \"~Work/B", rest: "\"\r\n"},
	{name: "SETACL", begin: "t SETACL \"~Work\" carol {2}\r\n", rest: "lr\r\n"},
	{name: "SETMETADATA", begin: "t SETMETADATA \"~Work\" (/shared/comment {1}\r\n", rest: "x)\r\n"},
}

// works reports whether a way has its effect, after the revocation or without it.
func (w *way) works(n *lateNode, r *revocation, isRevoked bool) (works bool, received string) {
	inURL := strings.ReplaceAll(r.prefix(), " ", "%20")
	fill := strings.NewReplacer("~", r.prefix(), "^", inURL, "@%40", r.user+"@host").Replace
	if r.give != nil {
		r.give(n)
	}
	n.fallBehind()
	c := n.login(r.login)
	for _, command := range w.before {
		n.ok(c, fill(command))
	}
	n.send(c, fill(w.begin))
	if isRevoked {
		r.revoke(n)
	}
	n.deliver(r.owner, secret)
	before := n.state()
	received = n.send(c, fill(w.rest))
	if w.shows != "" {
		return strings.Contains(received, w.shows), received
	}
	return !slices.Equal(n.state(), before), received
}

// TestRevocations crosses each revocation with each way to read or write, on a node that is behind. Each way
// must work without the revocation.
func TestRevocations(t *testing.T) {
	if testing.Short() {
		t.Skip("thousands of servers with one client each only cost time with the race detector")
	}
	forBothStores(t, func(t *testing.T, isShared bool) {
		for _, r := range slices.Concat(loginRevocations(), rightsRevocations()) {
			for _, w := range slices.Concat(waysToRead, waysToWrite) {
				isExempt := r.owner == r.user && isShared && (w.onlyGuests || w.isStore)
				for _, isRevoked := range []bool{false, true} {
					synctest.Test(t, func(t *testing.T) {
						works, received := w.works(startLateNode(t, isShared), &r, isRevoked)
						if works != (!isRevoked || isExempt) {
							t.Errorf("%s, %s: revoked is %v, and the client gets %q", r.name, w.name, isRevoked, received)
						}
					})
				}
			}
		}
	})
}

func forBothStores(t *testing.T, test func(t *testing.T, isShared bool)) {
	t.Run("shared", func(t *testing.T) { test(t, true) })
	t.Run("embedded", func(t *testing.T) { test(t, false) })
}

// onLateNodes runs a test on a lateNode with each store.
func onLateNodes(t *testing.T, test func(t *testing.T, n *lateNode)) {
	forBothStores(t, func(t *testing.T, isShared bool) {
		synctest.Test(t, func(t *testing.T) { test(t, startLateNode(t, isShared)) })
	})
}

// TestLoginFromOutdatedCache: such a login is accepted, but reads no mail and stores none.
func TestLoginFromOutdatedCache(t *testing.T) {
	for _, r := range loginRevocations() {
		for _, command := range []string{"FETCH 2 BODY.PEEK[]", "APPEND INBOX {1+}\r\nx"} {
			synctest.Test(t, func(t *testing.T) {
				n := startLateNode(t, true)
				n.login(r.login)
				r.revoke(n)
				n.deliver("bob", secret)
				c := n.login(r.login)
				n.ok(c, "EXAMINE Work")
				if got := n.run(c, command); !strings.HasPrefix(got, "* BYE") {
					t.Errorf("%s, %q: %q", r.name, command, got)
				}
			})
		}
	}
}

// TestByeNamesTheRevocation: a session that notices a change by itself has the same BYE as after the event.
func TestByeNamesTheRevocation(t *testing.T) {
	for want, revoke := range map[string]func(*lateNode){
		"has a new name":       changeUser("bob", mailbox.UserChange{Name: new("bert")}),
		"password was changed": changeUser("bob", mailbox.UserChange{Password: new("other")}),
		"account was removed": func(n *lateNode) {
			n.must(n.admin.RemoveUser(n.t.Context(), named.Account(n.t.Context(), n.admin, "bob"), nil))
		},
	} {
		onLateNodes(t, func(t *testing.T, n *lateNode) {
			c := n.login("bob x")
			revoke(n)
			if got := n.run(c, "CREATE New"); !strings.Contains(got, want) || !strings.HasPrefix(got, "* BYE") {
				t.Errorf("got %q, want BYE with %q", got, want)
			}
		})
	}
}

// TestKickEndsDownload: the store knows nothing of this revocation.
func TestKickEndsDownload(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		n.deliver("bob", strings.Repeat("large\r\n", 20_000))
		n.deliver("bob", secret)
		c := n.login("bob x")
		n.ok(c, "SELECT Work")
		c.SetStuck(true)
		n.run(c, "FETCH 2:3 BODY.PEEK[]")
		n.server.Disconnect(imapserver.Selection{User: "bob"})
		c.SetStuck(false)
		if got := n.send(c, ""); strings.Contains(got, secret) || !c.Closed() {
			t.Errorf("the answer ends with %q", got[max(len(got)-100, 0):])
		}
	})
}

// TestHarmlessChangesEndNoSession includes a rehash, also one that follows another.
func TestHarmlessChangesEndNoSession(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		n.setRights("alice", "bob", mailbox.AllRights)
		n.fallBehind()
		logins := []string{"bob x", "bob app", `"bob*root" x`}
		var folders int
		rehash := func(user, hash string) func(*lateNode) {
			return func(n *lateNode) { n.must(n.admin.RenewPassword(t.Context(), user, hash, rehashed(hash))) }
		}
		clients := make(map[string]func(string) string)
		for _, login := range logins {
			c := n.login(login)
			clients[login] = func(command string) string { return n.ok(c, command) }
			n.ok(c, `SELECT "Other Users/alice/Work"`)
		}
		for _, change := range []func(*lateNode){
			rehash("bob", "b"),
			changeUser("bob", mailbox.UserChange{Aliases: new([]string{"bobby"})}),
			rehash("bob", rehashed("b")),
			changeUser("bob", mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: "Tablet", Hash: "t"}}),
			rehash("root", "r"),
			changeUser("root", mailbox.UserChange{Aliases: new([]string{"postmaster"})}),
			giveRights("bob", mailbox.RightLookup|mailbox.RightRead),
			giveRights("carol", mailbox.AllRights),
		} {
			change(n)
			n.deliver("alice", secret)
			for _, run := range clients {
				folders++
				run(fmt.Sprint("CREATE New", folders))
				if got := run("FETCH * BODY.PEEK[]"); !strings.Contains(got, secret) {
					t.Errorf("got %q", got)
				}
			}
		}
	})
}

// TestUploadWithFewerRights: the flags of a message are those that the guest may set at its end.
func TestUploadWithFewerRights(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		n.setRights("alice", "bob", mailbox.AllRights)
		n.fallBehind()
		bob, alice := n.login("bob x"), n.login("alice x")
		n.run(bob, `APPEND "Other Users/alice/Work" (\Deleted \Flagged) {1}`)
		n.setRights("alice", "bob", mailbox.AllRights&^mailbox.RightDelete)
		n.send(bob, "x\r\n")
		n.ok(alice, "EXAMINE Work")
		if got := n.ok(alice, "FETCH 2 FLAGS"); !strings.Contains(got, `\Flagged`) || strings.Contains(got, `\Deleted`) {
			t.Errorf("got %q", got)
		}
	})
}

// TestRevocationEndsDownload: with the embedded store, a slow FETCH sends no further message, not even an old one.
func TestRevocationEndsDownload(t *testing.T) {
	for _, r := range slices.Concat(loginRevocations(), rightsRevocations()) {
		synctest.Test(t, func(t *testing.T) {
			n := startLateNode(t, false)
			if r.give != nil {
				r.give(n)
			}
			n.fallBehind()
			n.deliver(r.owner, strings.Repeat("large\r\n", 20_000))
			n.deliver(r.owner, secret)
			c := n.login(r.login)
			n.ok(c, `SELECT "`+r.prefix()+`Work"`)
			c.SetStuck(true)
			n.run(c, "FETCH 2:3 BODY.PEEK[]")
			r.revoke(n)
			c.SetStuck(false)
			got := n.send(c, "")
			if !strings.Contains(got, "large") || strings.Contains(got, secret) || !strings.Contains(got, "* BYE") {
				t.Errorf("%s: the answer ends with %q", r.name, got[max(len(got)-100, 0):])
			}
		})
	}
}

// TestNoRightsFromOutdatedTable: neither a new mailbox nor a first login brings a revoked right back.
func TestNoRightsFromOutdatedTable(t *testing.T) {
	for _, c := range []struct {
		name, grantee string
		copyRights    func(*lateNode)
	}{
		{"CREATE", "bob", func(n *lateNode) { n.ok(n.login("alice x"), "CREATE Work/Private") }},
		{"LOGIN", "carol", func(n *lateNode) {
			_, err := n.admin.AddUser(n.t.Context(), mailbox.User{Name: "carol"}, nil)
			n.must(err)
			n.login("carol x")
		}},
	} {
		for _, isRevoked := range []bool{false, true} {
			onLateNodes(t, func(t *testing.T, n *lateNode) {
				n.setRights("alice", c.grantee, mailbox.AllRights)
				n.fallBehind()
				if isRevoked {
					n.setRights("alice", c.grantee, 0)
				}
				before := n.grants()
				c.copyRights(n)
				if got := n.grants(); slices.Equal(got, before) != isRevoked {
					t.Errorf("%s: revoked is %v, and the rights are %q", c.name, isRevoked, got)
				}
			})
		}
	}
}

// TestFormerNameClaimsNoRights: rights that were given to a name after its user has lost it stay with the name.
func TestFormerNameClaimsNoRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLateNode(t, true)
		n.login("bob x")
		n.update("bob", mailbox.UserChange{Name: new("bert")})
		delete(n.accounts, "bob")
		n.setRights("alice", "bob", mailbox.AllRights)
		n.fallBehind()
		before := n.grants()
		n.login("bob x")
		if got := n.grants(); !slices.Equal(got, before) {
			t.Errorf("the rights are %q", got)
		}
	})
}

// TestRevocationOnLateNode: DELETEACL also takes the rights of an alias of which the node has not heard.
func TestRevocationOnLateNode(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		n.fallBehind()
		n.setRights("alice", "robert", mailbox.AllRights)
		n.ok(n.login("alice x"), "DELETEACL Work bob")
		if got := n.grants(); len(got) > 0 {
			t.Errorf("the rights are %q", got)
		}
	})
}

// TestURLOfLockedUser: a URL works only while its user may log in.
func TestURLOfLockedUser(t *testing.T) {
	onLateNodes(t, func(t *testing.T, n *lateNode) {
		generated := n.ok(n.login("bob x"), `GENURLAUTH "imap://bob@host/Work/;UID=1;URLAUTH=authuser" INTERNAL`)
		fetch := "URLFETCH " + strings.Fields(generated)[2]
		alice := n.login("alice x")
		if got := n.ok(alice, fetch); !strings.Contains(got, "Subject: old") {
			t.Errorf("before the lock: %q", got)
		}
		n.update("bob", mailbox.UserChange{Locked: new(true)})
		if got := n.ok(alice, fetch); !strings.Contains(got, " NIL") {
			t.Errorf("after the lock: %q", got)
		}
	})
}

// TestUnansweredCheckIsNoRevocation: commands fail as in any outage, and notifications wait.
func TestUnansweredCheckIsNoRevocation(t *testing.T) {
	for _, c := range []struct{ login, box, failing string }{
		{"alice x", "Work", "User"},
		{"bob x", "Other Users/alice/Work", "User"},
		{"bob x", "Other Users/alice/Work", "ACL"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := startLateNode(t, true)
			n.setRights("alice", "bob", mailbox.AllRights)
			n.fallBehind()
			listener, writer, reader := n.login(c.login), n.login(c.login), n.login(c.login)
			n.ok(listener, `SELECT "`+c.box+`"`)
			n.ok(writer, `SELECT "`+c.box+`"`)
			n.ok(reader, `SELECT "`+c.box+`"`)
			n.ok(listener, notifyNew)
			n.fail(c.failing)
			n.deliver("alice", secret)
			n.ok(writer, "NOOP")
			for _, command := range []string{"SEARCH TEXT x", "COPY 1 INBOX", "APPEND INBOX CATENATE (TEXT {1+}\r\nx)"} {
				if got := n.run(writer, command); !strings.Contains(got, "t NO [UNAVAILABLE]") {
					t.Errorf("%v, %q: %q", c, command, got)
				}
			}
			if got := n.run(reader, "FETCH 1 BODY[]"); got != "" || !reader.Closed() {
				t.Errorf("%v: FETCH gets %q, and must close the connection", c, got)
			}
			if got := listener.Received(); strings.Contains(got, secret) || listener.Closed() {
				t.Errorf("%v: the listener gets %q", c, got)
			}

			n.fail()
			time.Sleep(2 * time.Second) // fake time
			if got := listener.Received(); strings.Count(got, "Subject: "+secret) != 1 {
				t.Errorf("%v: after the outage, the listener gets %q", c, got)
			}
			n.ok(writer, "COPY 2 INBOX")
		})
	}
}
