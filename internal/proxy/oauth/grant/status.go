package grant

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/config"
)

// A Status describes a grant, or an application's credentials. It has no secrets.
type Status struct {
	User        string    `json:"user,omitempty"`     // empty for an application as a whole
	Upstream    string    `json:"upstream,omitempty"` // empty if the grant is unused, or its user is unknown
	Delegate    string    `json:"delegate,omitempty"`
	SignInName  string    `json:"sign_in_name,omitempty"` // of the grant's owner, if access tokens lack it
	Application bool      `json:"application,omitempty"`
	State       State     `json:"state"`
	Detail      string    `json:"detail,omitempty"`
	Remedy      string    `json:"remedy,omitempty"`
	Created     time.Time `json:"created,omitzero"`
	Refreshed   time.Time `json:"refreshed,omitzero"`
	Since       time.Time `json:"since,omitzero"` // of a state other than OK, if known

	id      string // of the record
	failure *Failure
}

// setFailure does nothing if f is nil.
func (st *Status) setFailure(f *Failure) {
	if f == nil {
		return
	}
	st.failure = f
	st.State = f.State
	st.Detail = f.Detail
	st.Remedy = f.Remedy()
	st.Since = f.Since
}

// List returns all grants and applications as this node sees them, sorted by user.
func (s *Service) List(ctx context.Context) ([]Status, error) {
	all, err := s.readAll(ctx)
	if err != nil {
		return nil, err
	}
	return s.withLocal(s.describe(all)), nil
}

// describe returns the status of each record, by user.
func (s *Service) describe(all map[string]*record) map[string]Status {
	found := make(map[string]Status, len(all))
	keys, keyErr := s.keys()
	for _, r := range all {
		if IsPlaceholder(r.User) {
			found[r.User] = placeholderStatus(r.User)
			continue
		}
		st := Status{User: r.User, Delegate: r.Delegate, State: Unused, Created: r.Created, id: r.ID}
		u := s.upstreamOf(r.User)
		if u == nil || u.OAuth.Application {
			found[r.User] = st
			continue
		}
		st.Upstream, st.State = u.Name, OK
		owner := cmp.Or(r.Delegate, r.User)
		failure := unfit(all[owner], u, owner)
		if failure == nil {
			st.Refreshed = all[owner].Refreshed
			st.SignInName = all[owner].SignInName
			failure = storedFailure(all[owner], keys, keyErr)
		}
		st.setFailure(failure)
		found[r.User] = st
	}
	return found
}

// storedFailure returns the failure of a record with tokens, or nil.
func storedFailure(r *record, keys keyring, keyErr error) *Failure {
	if keyErr == nil {
		_, keyErr = keys.open(r.User, r.Secrets)
	}
	if keyErr != nil {
		return &Failure{State: NoKey, User: r.User, Detail: keyErr.Error()}
	}
	if r.Failure == nil && time.Duration(r.Lease.Beats)*heartbeat >= refreshWait { // on any node
		return &Failure{State: Unreachable, User: r.User, Detail: refreshOverdue}
	}
	return r.Failure
}

// withLocal returns the stored grants together with the things that only this node knows:
// applications, refreshes that hang, and the servers' refusals.
func (s *Service) withLocal(stored map[string]Status) []Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.AppendSeq([]Status{}, maps.Values(stored))
	c := s.o.Config()
	for i := range c.Upstreams {
		u := &c.Upstreams[i]
		if u.Login == config.LoginOAuth && u.OAuth.Application {
			list = append(list, s.describeApplication(u)...)
		}
	}
	byUser := make(map[string]int, len(list))
	for i := range list {
		byUser[list[i].User] = i
	}
	note := func(user string, f *Failure) {
		i, listed := byUser[user]
		u := s.upstreamOf(user)
		if !listed && u != nil && u.OAuth.Application {
			i, listed = len(list), true
			byUser[user] = i
			list = append(list, Status{User: user, Upstream: u.Name, Application: true, State: OK})
		}
		if listed && list[i].State == OK {
			list[i].setFailure(f)
		}
	}
	for owner, f := range s.flights {
		if owner.user != "" && time.Since(f.began) >= refreshWait {
			note(owner.user, f.overdue())
		}
	}
	for user, f := range s.refusalsByUser() {
		note(user, f)
	}
	slices.SortFunc(list, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Upstream, b.Upstream))
	})
	return list
}

// refusalsByUser joins the refusals of each user's protocols, the latest first. mu is held.
func (s *Service) refusalsByUser() map[string]*Failure {
	joined := make(map[string]*Failure)
	latestFirst := func(a, b *Failure) int { return b.RetryAt.Compare(a.RetryAt) }
	for _, f := range slices.SortedFunc(maps.Values(s.refusals), latestFirst) {
		if latest := joined[f.User]; latest != nil {
			latest.Detail += "; " + f.Detail
		} else {
			joined[f.User] = new(*f)
		}
	}
	return joined
}

// describeApplication returns the status of an application, and of the users for whom it gets no
// tokens. mu is held.
func (s *Service) describeApplication(u *config.Upstream) []Status {
	list := []Status{{Upstream: u.Name, Application: true, State: OK}}
	client := applicationClient(u)
	for owner, t := range s.applications {
		if owner.client != client {
			continue
		}
		if t.issued.After(list[0].Refreshed) {
			list[0].Refreshed = t.issued
		}
		if owner.user == "" {
			list[0].setFailure(t.failure)
		} else if t.failure != nil {
			st := Status{User: owner.user, Upstream: u.Name, Application: true, Refreshed: t.issued}
			st.setFailure(t.failure)
			list = append(list, st)
		}
	}
	return list
}

// noteRefused records that a server refuses new tokens.
func (s *Service) noteRefused(l login, answer, hint string) *Failure {
	f := &Failure{State: ServerRefused, User: l.user, Detail: l.protocol + ": " + answer, Hint: hint}
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := s.refusals[l]
	f.follow(previous, time.Now().UTC())
	s.refusals[l] = f
	if previous == nil {
		s.o.Log.Warn().Err(f).Str("user", l.user).Str("remedy", f.Remedy()).Msg("backend refuses a new OAuth token")
	}
	return f
}

func (s *Service) noteAccepted(l login) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.refusals, l)
	s.accepted[l] = time.Now()
}

// current is like List, with the grants of the last scan.
func (s *Service) current() []Status {
	s.mu.Lock()
	scanned := s.scanned
	s.mu.Unlock()
	return s.withLocal(scanned)
}

// Explain returns sentences on the tokens of a user of a backend with login = "oauth", from memory.
func (s *Service) Explain(user string) []string {
	u := s.upstreamOf(user)
	if u == nil {
		return nil
	}
	list := s.current()
	i := slices.IndexFunc(list, func(st Status) bool { return st.User == user })
	var st Status
	if i >= 0 {
		st = list[i]
	}
	tokens := "the user's own grant of " + st.Created.Format(time.DateOnly)
	switch {
	case u.OAuth.Application:
		tokens = "the application's credentials"
	case i < 0:
		tokens = "a grant, which is missing"
		st.setFailure(&Failure{State: Missing, User: user})
	case st.Delegate != "":
		tokens = "the grant of the delegate " + st.Delegate
	}
	if !st.Refreshed.IsZero() {
		tokens += ", last refreshed at " + st.Refreshed.Format("2006-01-02 15:04 MST")
	}
	sentences := []string{"clients log in with app passwords, and Starling with " + tokens}
	if st.Remedy != "" {
		sentences = append(sentences, st.State.describe()+". "+strings.TrimSuffix(st.Remedy, "."))
	}
	return sentences
}

// A Problem is a state other than OK, with the grants of one backend that have it.
type Problem struct {
	Upstream string
	State    State
	Users    []string // sorted; empty for an application as a whole
	Detail   string   // for the first user
	Remedy   string   // for the first user
	Since    time.Time
}

// Problems returns the present problems from memory. Those that another node has found may be
// scanInterval late.
func (s *Service) Problems() (list []Problem) {
	for _, st := range s.current() {
		if st.State == OK || st.State == Unused {
			continue
		}
		upstream := cmp.Or(st.Upstream, "(unknown)")
		i := slices.IndexFunc(list, func(p Problem) bool { return p.Upstream == upstream && p.State == st.State })
		if i < 0 {
			i = len(list)
			list = append(list, Problem{
				Upstream: upstream,
				State:    st.State,
				Detail:   st.Detail,
				Remedy:   st.Remedy,
				Since:    st.Since,
			})
		}
		if st.User != "" {
			list[i].Users = append(list[i].Users, st.User)
		}
	}
	return list
}

// A Count is the number of a backend's grants in one state. An application counts as one grant.
type Count struct {
	Upstream string
	State    State
	Grants   int
}

// Stats returns a Count for each backend with login = "oauth" and each state, from memory.
func (s *Service) Stats() (list []Count) {
	grants := make(map[Count]int)
	for _, st := range s.current() {
		grants[Count{Upstream: st.Upstream, State: st.State}]++
	}
	for _, u := range s.o.Config().Upstreams {
		if u.Login != config.LoginOAuth {
			continue
		}
		for _, state := range states {
			count := Count{Upstream: u.Name, State: state}
			count.Grants = grants[count]
			list = append(list, count)
		}
	}
	return list
}
