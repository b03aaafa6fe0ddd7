package migration

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

var seeds = flag.Uint64("seeds", 0, "number of random histories in TestHistories; default 2, or 6 with STARLING_E2E=1")

var places = []string{"old", "new", placement.LocalName}

// A model follows random operations on a lab. Its invariant: each acknowledged mail is in its user's
// account, unless the user has deleted it, a restore has lost it, or a command has named it.
type model struct {
	*lab
	r     *rand.Rand
	users map[string]*modelUser
	saved *modelBackup // nil before the first backup
}

// A modelUser is the expected state of a user.
type modelUser struct {
	place   string
	mails   []string // the subjects in INBOX
	foreign []string // the subjects of mail that only the target has got
	target  string   // of the unfinished migration, or ""
	// recorded means that the route of the user does not count.
	recorded bool
	switches int
	// visited has the backends whose accounts the record knows. At others, a name is that of another account.
	visited []string
	// known has all places that the record may know. A route to another one must be reported.
	known []string
	// refused means that the latest migration has ended before its copy.
	refused bool
	// conflicted means that the status names the user, and only an administrator can decide.
	conflicted bool
}

type modelBackup struct {
	backup
	users map[string]modelUser
}

func TestHistories(t *testing.T) {
	t.Parallel()
	count := *seeds
	switch {
	case count > 0:
	case testing.Short():
		count = 1
	case testhost.Thorough():
		count = 6
	default:
		count = 2
	}
	for seed := range count {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &model{lab: newLab(t), r: rand.New(rand.NewPCG(seed, 0))}
			m.wildcard = seed%2 == 0
			if seed%3 == 0 {
				address := m.places["old"].Addresses()["imap"]
				m.hosts = map[string]string{ada: address, bob: address}
				for _, user := range []string{ada, bob} {
					m.hosts[namesOf(user)[1]] = address
				}
			}
			m.restart()
			m.users = map[string]*modelUser{ada: {place: "old"}, bob: {place: "old"}}
			for range 40 {
				m.step(pick(m.r, []string{ada, bob}))
				m.verify()
			}
		})
	}
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func (m *model) step(user string) {
	u := m.users[user]
	if u.conflicted {
		return
	}
	switch n := m.r.IntN(24); {
	case n >= 22 && u.target == "":
		m.getRefused(user)
	case n >= 21 && u.recorded && m.hosts != nil && u.place == "old":
		m.changeLookup(user)
	case n >= 20 && u.place == placement.LocalName && u.target == "" && !u.refused:
		m.loseAccount(user)
	case n >= 20:
		m.deliverToAnyName(user)
	case n < 5:
		m.deliverToAnyName(user)
	case n < 7:
		m.deleteOne(user)
	case n < 12:
		m.runMigration(user)
	case n < 13 && u.target != "":
		m.t.Logf("%s gets mail at %s", user, u.target)
		u.foreign = append(u.foreign, m.inject(u.target, user))
	case n < 15:
		m.tryMove(user)
	case n < 17 && u.recorded:
		m.routes[user] = pick(m.r, places)
		m.t.Logf("the route of %s becomes %s", user, m.routes[user])
		m.restart()
	case n < 18 || m.saved == nil:
		m.t.Log("backup")
		m.saved = &modelBackup{m.backUp(), map[string]modelUser{}}
		for name, u := range m.users {
			saved := *u
			saved.mails = slices.Clone(u.mails)
			m.saved.users[name] = saved
		}
	default:
		m.restoreStore()
	}
}

func (m *model) deliverToAnyName(user string) {
	name := user
	u, route := m.users[user], m.routes[user]
	if route != placement.LocalName && (route == u.place || slices.Contains(u.visited, route)) {
		name = pick(m.r, namesOf(user))
	}
	if m.r.IntN(3) == 0 {
		name = strings.Replace(name, "@", "+detail@", 1)
		name = strings.Replace(name, "example.net", "example.org", 1)
	}
	subject, text := m.newMail()
	err := m.front.deliver(name, text)
	m.t.Logf("%s to %s: %v", subject, name, err)
	if err == nil {
		u.mails = append(u.mails, subject)
	} else if !strings.Contains(name, "+") { // the patterns have no details
		m.t.Errorf("%s is refused: %v", name, err)
	}
}

func (m *model) deleteOne(user string) {
	if u := m.users[user]; len(u.mails) > 0 {
		m.t.Logf("%s deletes %s", user, u.mails[0])
		m.front.deleteFirst(user)
		u.mails = u.mails[1:]
	}
}

// runMigration migrates a user, perhaps with a fault.
func (m *model) runMigration(user string) {
	u := m.users[user]
	target := u.target
	for target == "" || target == u.place {
		target = pick(m.r, places)
	}
	if u.target == "" { // as the guide says
		m.places[target].replaceUser(user)
	}
	fault := m.r.IntN(6)
	copies := 0
	m.onCopy = func(mirror func() error) error {
		copies++
		switch {
		case copies > 1:
		case fault == 1:
			return errors.Join(mirror(), errors.New("broken"))
		case fault == 2:
			u.foreign = append(u.foreign, m.inject(target, user))
		case fault == 3:
			m.deliverToAnyName(user)
			defer m.deleteOne(user)
		}
		return mirror()
	}
	var r Result
	if fault == 0 {
		r = m.interrupt(user, target)
	} else {
		r = m.migrate(user, target)
	}
	m.t.Logf("%s to %s with fault %d: %s %s", user, target, fault, r.Outcome, r.Error)
	u.recorded = true
	u.refused = false
	u.visited = append(u.visited, u.place, target)
	u.known = append(u.known, u.place, target)
	u.target = target
	m.checkForeign(user, r)

	named := r.Kept != nil || strings.Contains(r.Error, "not seen at the source")
	switch {
	case r.Outcome == Migrated:
		if u.place == "old" && target == placement.LocalName { // as for late mail: it must bring nothing back
			m.importMail(user, "old")
		}
		u.place = target
		u.target = ""
		u.switches++
		u.foreign = nil
		if r.Kept != nil { // the user looks through it
			must(m.t, m.places[target].mail(user).Delete(m.t.Context(), keptName))
		}
	case named: // the administrator saves the mail
		m.places[target].replaceUser(user)
		u.foreign = nil
	case fault != 0:
		m.t.Fatalf("got %+v without a reason", r)
	}
}

// importMail does what "imapd import --from" does.
func (m *model) importMail(user, from string) {
	store := m.front.mail(user)
	name, _, _ := strings.Cut(user, "@")
	state, err := imapimport.OpenState(m.migrator(placement.LocalName).Imports, store.Account(), name, false)
	must(m.t, err)
	dialer := &imapclient.Dialer{Addr: m.places[from].Addresses()["imap"], Security: imapclient.Plain}
	dialer.Limits = imapclient.DefaultLimits()
	dialer.Timeouts = imapclient.DefaultTimeouts()
	a := imapimport.Account{Server: &imapimport.Server{Dialer: dialer}, Auth: imapclient.Password(name, password), Store: store, State: state}
	_, err = a.Sync(m.t.Context())
	must(m.t, errors.Join(err, state.Close()))
}

// getRefused tries a migration to an account that has a mail of its own, or an import.
func (m *model) getRefused(user string) {
	u := m.users[user]
	target := pick(m.r, slices.DeleteFunc(slices.Clone(places), func(place string) bool { return place == u.place }))
	m.places[target].replaceUser(user)
	if target == placement.LocalName && len(u.mails) > 0 {
		m.importMail(user, u.place)
	} else {
		m.inject(target, user)
	}
	m.t.Logf("%s is refused at %s", user, target)
	m.wantFailure(m.migrate(user, target), "in use")
	if !u.recorded || u.refused {
		u.recorded = true
		u.refused = true
		u.visited = []string{u.place}
		u.known = []string{u.place, target}
	}
}

// changeLookup lets the lookup name a third host for a while.
func (m *model) changeLookup(user string) {
	m.t.Logf("the lookup names another host for %s", user)
	address := m.hosts[user]
	m.hosts[user] = "127.0.0.1:1"
	m.restart()
	m.wantSubjects(user, m.users[user].mails...)
	if !slices.Contains(m.front.problemsOf(user), status.MigrationConflict) {
		m.t.Fatal("the status has no conflict")
	}
	m.hosts[user] = address
	m.restart()
}

// loseAccount removes or renames a user of the built-in store for a while. No other server may get the mail.
func (m *model) loseAccount(user string) {
	const otherName = "nobody@local.invalid" // is in proxy.local
	rename := func(from, to string) error {
		_, err := m.front.Admin().Do(m.t.Context(), admin.RenameUser{User: from, To: to})
		return err
	}
	removes := m.r.IntN(2) == 0
	m.t.Logf("%s is missing; removed: %t", user, removes)
	var err error
	if removes {
		_, err = m.front.Admin().Do(m.t.Context(), admin.RemoveUser{User: user})
	} else {
		err = rename(user, otherName)
	}
	must(m.t, err)
	for _, address := range []string{user, strings.Replace(user, "@", "+detail@", 1)} {
		class := m.replyClass(address)
		if class == 2 || class == 5 && m.users[user].recorded {
			m.t.Fatalf("got the reply %dxx for %s", class, address)
		}
	}
	if removes {
		_, err = m.front.Admin().Do(m.t.Context(), admin.RestoreUser{User: user})
	} else {
		err = rename(otherName, user)
	}
	must(m.t, err)
}

// checkForeign checks that the target still has its own mail, and that the result names it.
func (m *model) checkForeign(user string, r Result) {
	u := m.users[user]
	store := m.places[u.target].mail(user)
	boxes, err := store.List(m.t.Context())
	must(m.t, err)
	missing := slices.Clone(u.foreign)
	for _, b := range boxes {
		if b.ID.IsZero() {
			continue
		}
		for _, mail := range readMail(m.t, store, b.ID) {
			missing = slices.DeleteFunc(missing, func(subject string) bool { return subject == mail.subject() })
		}
	}
	named := r.Kept != nil || strings.Contains(r.Error, "not seen at the source")
	if len(missing) > 0 || len(u.foreign) > 0 && !named {
		m.t.Fatalf("of the target's own mail %q, %q is lost; the result is %+v", u.foreign, missing, r)
	}
}

// tryMove moves a migrated user, or drops the record, without confirmation.
func (m *model) tryMove(user string) {
	u := m.users[user]
	if !u.recorded {
		return
	}
	to := pick(m.r, []string{"", "", "old", "new", placement.LocalName})
	err := m.move(user, to, false)
	m.t.Logf("%s moves to %q: %v", user, to, err)
	if to != "" && err != nil {
		return
	}
	unfinished := u.target != "" || u.refused
	if to != "" {
		err = m.move(user, "", false) // this undoes the move, if it cannot drop the record
	}
	canDrop := m.routes[user] == u.place
	if to == "" && (err == nil) != (canDrop || unfinished) || canDrop && err != nil {
		m.t.Fatalf("got %v with the route %s and the mail at %s", err, m.routes[user], u.place)
	}
	u.refused = false
	u.target = ""
	u.foreign = nil
	if canDrop {
		u.recorded = false
		u.visited = nil
		u.known = nil
	}
}

// restoreStore restores the last backup. The machine is lost too if the backup knows all routes that differ.
func (m *model) restoreStore() {
	newMachine := m.r.IntN(2) == 0
	for name, u := range m.users {
		then := m.saved.users[name]
		known := u.place == placement.LocalName || u.place == m.routes[name]
		newMachine = newMachine && known && u.switches == then.switches && u.target == "" && then.target == "" && !u.refused
	}
	m.t.Logf("restore; on a new machine: %t", newMachine)
	m.restore(m.saved.backup, newMachine)
	for _, name := range slices.Sorted(maps.Keys(m.users)) {
		u, then := m.users[name], m.saved.users[name]
		involved := u.place == placement.LocalName || then.place == placement.LocalName
		switch {
		case u.conflicted:
		case involved && u.switches != then.switches:
			// Without the record, the configuration decides, and nothing is known of a migration to the store.
			isKnown := u.recorded || u.place != placement.LocalName
			if isKnown && !slices.Contains(m.front.problemsOf(name), status.MigrationConflict) {
				m.t.Fatalf("%s was at %s and is at %s, but the status names no conflict", name, then.place, u.place)
			}
			u.conflicted = true
		case u.place == placement.LocalName:
			u.mails = slices.Clone(then.mails)
			u.conflicted = u.target != "" // the copy may have mail that the source has lost
		case u.target == placement.LocalName:
			m.front.replaceUser(name) // the store may have the account of an earlier time
			u.foreign = nil
		}
		if newMachine {
			u.recorded = m.routes[name] != u.place
			u.visited = nil
			u.known = slices.Clone(places) // the record may come from an earlier note
		}
	}
}

func (m *model) verify() {
	m.t.Helper()
	for name, u := range m.users {
		if u.conflicted {
			continue
		}
		m.wantSubjects(name, u.mails...)
		if m.r.IntN(4) > 0 {
			continue
		}
		problems := m.front.problemsOf(name)
		route := m.routes[name]
		mustReport := u.recorded && !slices.Contains(u.known, route)
		mayReport := u.recorded && route != u.place && route != u.target
		reported := slices.Contains(problems, status.MigrationConflict)
		unfinished := slices.Contains(problems, status.MigrationUnfinished)
		if mustReport && !reported || reported && !mayReport || unfinished != (u.target != "" || u.refused) {
			m.t.Fatalf("%s with the route %s: got the problems %v for %+v", name, route, problems, u)
		}
	}
}
