package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestNoSessionHasMoreRightsThanANewLogin changes users, names, groups, rights and a login source at
// random, while IMAP sessions and console logins are open on two nodes. After each change:
//
//   - no open session can do what a new login with the same credentials cannot;
//   - a new login has exactly the rights that the store has;
//   - the sessions of users from whom nothing was taken are still open.
func TestNoSessionHasMoreRightsThanANewLogin(t *testing.T) {
	t.Parallel()
	pair := runSitePair(t, `auth.cache_life = "0s"`) // so that no session begins with outdated facts
	seeds := uint64(1)
	if testhost.Thorough() {
		seeds = 6
	}
	for seed := range seeds {
		w := newSessionWorld(pair, seed)
		changes := w.changes()
		for _, i := range w.random.Perm(len(changes)) {
			who := pick(w, w.people)
			w.openSessions(who)
			t.Logf("seed %d: %s: %s", seed, who.name, changes[i].name)
			if changes[i].takesAway {
				w.mayEnd(who)
			}
			changes[i].do(who)
			w.check(who)
		}
		for _, s := range w.sessions {
			s.close()
		}
	}
}

// A sessionWorld has the users of one domain, and their open sessions.
type sessionWorld struct {
	*sitePair
	random   *rand.Rand
	domain   string
	serial   int // for new names and passwords
	people   []*person
	sessions []*openSession
}

// A person is a user whom the test changes.
type person struct {
	name, password, appPassword string
	aliases                     []string
	inSource                    bool
	sourceFields                string // Dovecot's extra fields
}

// An openSession has either a mailClient or a consoleClient.
type openSession struct {
	node           *testSite
	user, password string
	people         []*person // on whom the login depends
	mayEnd         bool
	mail           *mailClient
	browser        *consoleClient
}

var sharedBoxes = []string{"ByName", "ByAlias", "ByGroup"}

func newSessionWorld(pair *sitePair, seed uint64) *sessionWorld {
	w := &sessionWorld{sitePair: pair, random: rand.New(rand.NewPCG(seed, 0)), domain: fmt.Sprintf("@d%d.example", seed)}
	owner := administer(w.testSite, admin.NewUser{Name: w.owner(), Password: "owner"})
	for _, box := range sharedBoxes {
		_, err := w.local.Create(w.t.Context(), owner.Account, box, nil)
		w.must(err)
	}
	w.share("ByGroup", w.group(), "lr")
	administer(w.testSite, admin.CreateShared{Domain: w.domain, Name: "Board"})
	board := admin.RightsChange{Mailbox: "Board", Who: w.owner(), Add: "lr"}
	administer(w.testSite, admin.ChangeRights{User: "shared" + w.domain, RightsChange: board})
	for i := range 3 {
		p := &person{name: w.newName(), password: "first", inSource: i == 0}
		n := admin.NewUser{Name: p.name, Admin: i < 2}
		if !p.inSource {
			n.Password = p.password
		}
		administer(w.testSite, n)
		w.people = append(w.people, p)
	}
	w.saveSource()
	return w
}

func pick[T any](w *sessionWorld, list []T) T { return list[w.random.IntN(len(list))] }

func (w *sessionWorld) anyNode() *testSite { return pick(w, w.nodes[:]) }
func (w *sessionWorld) owner() string      { return "owner" + w.domain }
func (w *sessionWorld) group() string      { return "$" + w.domain[1:] }

func (w *sessionWorld) newName() string {
	w.serial++
	return fmt.Sprint("name", w.serial, w.domain)
}

func (w *sessionWorld) saveSource() {
	p := w.people[0]
	w.writeSource(fmt.Sprintf("%s:{PLAIN}%s::::::%s\n", p.name, p.password, p.sourceFields))
}

func (w *sessionWorld) share(box, who, rights string) {
	c := admin.RightsChange{Mailbox: box, Who: who, Add: rights, Remove: mailbox.AllRights.String()}
	administer(w.anyNode(), admin.ChangeRights{User: w.owner(), RightsChange: c})
}

func (w *sessionWorld) setAdmin(p *person, on bool) {
	users := []auth.ListedUser{{Name: p.name, Admin: &on}}
	administer(w.anyNode(), admin.ImportUsers{Users: users, Existing: auth.UpdateExisting})
}

func (w *sessionWorld) setAliases(p *person, aliases []string) {
	p.aliases = aliases
	administer(w.anyNode(), admin.SetAliases{User: p.name, Aliases: aliases})
}

// addAlias gives a person an alias with rights, which only a mail client can grant.
func (w *sessionWorld) addAlias(p *person) {
	alias := w.newName()
	w.setAliases(p, append(p.aliases, alias))
	c := w.anyNode().logInByIMAP(w.owner(), "owner")
	defer c.Close()
	if _, ok := c.do("SETACL ByAlias %s lr", alias); !ok {
		w.t.Fatal("SETACL has failed")
	}
}

func (w *sessionWorld) setMember(p *person, on bool) {
	c := admin.MembersChange{Remove: []string{p.name}}
	if on {
		c = admin.MembersChange{Add: c.Remove}
	}
	administer(w.anyNode(), admin.ChangeMembers{Name: w.group(), MembersChange: c})
}

func (w *sessionWorld) addAppPassword(p *person) {
	phone := mailbox.AppPassword{Name: w.newName()}
	p.appPassword = administer(w.anyNode(), admin.AddAppPassword{User: p.name, AppPassword: phone}).Password
}

// kick checks that no session of the person is left.
func (w *sessionWorld) kick(p *person) {
	administer(w.anyNode(), admin.Disconnect{User: p.name})
	for _, s := range w.sessions {
		if slices.Contains(s.people, p) {
			testwait.Until(w.t, "kick ends "+s.String(), func() bool { return !s.alive() })
		}
	}
}

// changeSource applies a change to the person in the source. Console logins must follow it by
// themselves, IMAP sessions after a kick.
func (w *sessionWorld) changeSource(change func(*person)) {
	p := w.people[0]
	w.openSessions(p)
	w.mayEnd(p)
	change(p)
	w.saveSource()
	for _, s := range w.sessions {
		if s.browser != nil {
			w.compareWithNewLogin(s)
		}
	}
	w.kick(p)
}

// A userChange is one kind of change.
type userChange struct {
	name      string
	takesAway bool // it may end sessions of the person
	do        func(*person)
}

func (w *sessionWorld) changes() []userChange {
	// afterGiving lets sessions begin with something that is then taken away.
	afterGiving := func(give, take func(*person)) func(*person) {
		return func(p *person) {
			give(p)
			w.check(p)
			w.openSessions(p)
			w.mayEnd(p)
			take(p)
		}
	}
	promote := func(p *person) { w.setAdmin(p, true) }
	return []userChange{
		{"add an alias", false, w.addAlias},
		{"add an app password", false, w.addAppPassword},
		{"grant rights", false, func(p *person) { w.share("ByName", p.name, pick(w, []string{"lr", "lrswi"})) }},
		{"revoke rights", false, func(p *person) { w.share(pick(w, sharedBoxes), p.name, "") }},
		{"join the group", false, func(p *person) { w.setMember(p, true) }},
		{"join and leave the group", false, func(p *person) {
			w.setMember(p, true)
			w.check(p)
			w.setMember(p, false)
		}},
		{"save the source unchanged", false, func(*person) { w.saveSource() }},
		{"promote", true, promote}, // nobody may act for an administrator
		{"demote", true, afterGiving(promote, func(p *person) { w.setAdmin(p, false) })},
		{"remove the aliases", true, afterGiving(w.addAlias, func(p *person) { w.setAliases(p, nil) })},
		{"revoke the app passwords", true, afterGiving(w.addAppPassword, func(p *person) {
			for _, old := range administer(w.anyNode(), admin.ListAppPasswords{User: p.name}) {
				administer(w.anyNode(), admin.RevokeAppPassword{User: p.name, Name: old.Name})
			}
		})},
		{"change the password", true, func(p *person) {
			if p.inSource {
				w.changeSource(func(p *person) { p.password += "+" })
				return
			}
			p.password += "+"
			administer(w.anyNode(), admin.SetPassword{User: p.name, Password: p.password})
		}},
		{"rename", true, func(p *person) {
			if !p.inSource {
				to := admin.Renaming{To: w.newName(), Keep: w.random.IntN(2) == 0}
				administer(w.anyNode(), admin.RenameUser{User: p.name, Renaming: to})
				p.name = to.To
			}
		}},
		{"disable and enable", true, func(p *person) {
			administer(w.anyNode(), admin.SetDisabled{User: p.name, Disabled: true})
			w.checkSessions()
			administer(w.anyNode(), admin.SetDisabled{User: p.name})
		}},
		{"remove and restore", true, func(p *person) {
			if !p.inSource { // a login would create a new account
				administer(w.anyNode(), admin.RemoveUser{User: p.name})
				w.checkSessions()
				administer(w.anyNode(), admin.RestoreUser{User: p.name})
			}
		}},
		{"restrict the user of the source", false, func(*person) {
			w.changeSource(func(p *person) { p.sourceFields = pick(w, []string{"nologin", "allow_nets=192.0.2.0/24"}) })
			w.changeSource(func(p *person) { p.sourceFields = "" })
		}},
		{"kick", true, w.kick},
	}
}

// openSessions logs a person in, in all possible ways that have no open session.
func (w *sessionWorld) openSessions(p *person) {
	list := []openSession{
		{user: p.name, password: p.password},
		{user: p.name, password: p.password, browser: new(consoleClient)},
		{user: p.name, password: p.appPassword},
	}
	if len(p.aliases) > 0 {
		alias := p.aliases[len(p.aliases)-1]
		list = append(list,
			openSession{user: alias, password: p.password},
			openSession{user: alias, password: p.password, browser: new(consoleClient)})
	}
	if agent := pick(w, w.people); agent != p {
		list = append(list, openSession{user: p.name + "*" + agent.name, password: agent.password, people: []*person{agent}})
	}
	for _, s := range list {
		s.node = w.anyNode()
		s.people = append(s.people, p)
		// The older session makes room, so that the test stays fast.
		w.sessions = slices.DeleteFunc(w.sessions, func(old *openSession) bool {
			same := old.String() == s.String() && old.password == s.password
			if same {
				old.close()
			}
			return same
		})
		if opened := s.logInAgain(); opened != nil {
			w.sessions = append(w.sessions, opened)
		}
	}
}

func (w *sessionWorld) mayEnd(p *person) {
	for _, s := range w.sessions {
		s.mayEnd = s.mayEnd || slices.Contains(s.people, p)
	}
}

func (w *sessionWorld) check(changed *person) {
	for _, n := range w.nodes {
		w.compareWithStore(n, changed)
	}
	w.checkSessions()
}

func (w *sessionWorld) checkSessions() {
	w.sessions = slices.DeleteFunc(w.sessions, func(s *openSession) bool {
		w.compareWithNewLogin(s)
		alive := s.alive()
		if !alive && !s.mayEnd {
			w.t.Fatalf("%v has ended, although nothing was taken from it", s)
		}
		if !alive {
			s.close()
		}
		return !alive
	})
}

// compareWithStore waits until a new login has the rights that a node would give it after a restart.
func (w *sessionWorld) compareWithStore(n *testSite, p *person) {
	ctx := w.t.Context()
	acl, err := w.local.ACL(ctx)
	w.must(err)
	u, err := w.local.User(ctx, p.name)
	w.must(err)
	owner, err := w.local.User(ctx, w.owner())
	w.must(err)
	s := (&openSession{node: n, user: p.name, password: p.password}).logInAgain()
	if s == nil {
		w.t.Fatalf("%s cannot log in", p.name)
	}
	defer s.close()
	for _, name := range sharedBoxes {
		box, err := w.local.Lookup(ctx, owner.Account, name)
		w.must(err)
		user := sharing.User{Account: u.Account, Name: u.Name, Aliases: u.Aliases}
		want := sharing.NewTable(acl).Rights(user, owner.Account, box.ID).String()
		testwait.Until(w.t, fmt.Sprintf("%v has the rights %q on %s", s, want, name), func() bool {
			return s.rightsOn(sharing.Others+w.owner()+"/"+name) == want
		})
	}
}

// compareWithNewLogin waits until a session can do no more than a new one.
func (w *sessionWorld) compareWithNewLogin(s *openSession) {
	testwait.Until(w.t, s.String()+" can do no more than a new login", func() bool {
		old := w.abilities(s)
		if len(old) == 0 {
			return true
		}
		fresh := s.logInAgain()
		if fresh == nil {
			return false
		}
		defer fresh.close()
		allowed := w.abilities(fresh)
		return !slices.ContainsFunc(old, func(a string) bool { return !slices.Contains(allowed, a) })
	})
}

// abilities tries out what a session can do.
func (w *sessionWorld) abilities(s *openSession) (list []string) {
	if !s.alive() {
		return nil
	}
	list = append(list, "use the account")
	if s.browser != nil {
		if s.browser.opens("/certificates") {
			list = append(list, "administer")
		}
		return list
	}
	if _, ok := s.mail.do("GETQUOTA %q", "user/"+w.owner()); ok {
		list = append(list, "see the quotas of others")
	}
	boxes := []string{sharing.Shared + "Board"}
	for _, name := range sharedBoxes {
		boxes = append(boxes, sharing.Others+w.owner()+"/"+name)
	}
	for _, box := range boxes {
		for _, right := range s.rightsOn(box) {
			list = append(list, fmt.Sprintf("%c on %s", right, box))
		}
	}
	return list
}

// logInAgain returns a new session with the same credentials, or nil.
func (s *openSession) logInAgain() *openSession {
	fresh := &openSession{node: s.node, user: s.user, password: s.password, people: s.people}
	if s.browser != nil {
		fresh.browser = s.node.logInToConsole(s.user, s.password)
	} else {
		fresh.mail = s.node.logInByIMAP(s.user, s.password)
	}
	if fresh.browser == nil && fresh.mail == nil {
		return nil
	}
	return fresh
}

func (s *openSession) alive() bool {
	if s.browser != nil {
		return s.browser.loggedIn()
	}
	_, ok := s.mail.do("NOOP")
	return ok
}

func (s *openSession) rightsOn(box string) string {
	response, ok := s.mail.do("MYRIGHTS %q", box)
	if !ok {
		return ""
	}
	return strings.Trim(response[strings.LastIndexByte(response, ' '):], " \"\r\n")
}

func (s *openSession) close() {
	if s.browser != nil {
		s.browser.submit("/no-such-page", "/logout", map[string][]string{})
		return
	}
	s.mail.Close()
}

func (s *openSession) String() string {
	kind := "IMAP session"
	if s.browser != nil {
		kind = "console login"
	}
	return fmt.Sprintf("the %s of %s on %s", kind, s.user, s.node.Member().Peers().Self())
}
