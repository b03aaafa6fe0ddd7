package director

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// This file names a user's server without connecting the user.

// ServerOf returns the address of the server that the account is on, or would get now. If used is
// false, no node has connected the account, nor another one that must be on the same server, and no
// substitute keeps it.
func (d *Director) ServerOf(ctx context.Context, pool, name string) (address string, used bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byDomain(pool) {
		name = DomainOf(name)
	}
	// This user only carries the questions: it is not in d.users.
	u := &user{key: hashOf(pool, name), pool: pool, name: name}
	var recent recentUse
	for {
		refusal := d.proposeForQuestion(u, recent)
		if refusal != nil && recent.last != 0 {
			return "", false, refusal
		}
		kind := askServer
		if recent.last != 0 {
			kind = askOutdated
		}
		if err := d.wait(ctx, d.rpcTimeout(), d.ask(u, kind)); err != nil {
			return "", false, errFindServer(err)
		}
		if s := d.serverWithHash(pool, u.inUse); s != nil {
			return s.address, true, nil
		}
		if refusal != nil { // the users of a drained server may still have been on it
			return "", false, refusal
		}
		wouldConsent := d.suffice(u.votes) // so a login would learn nothing more
		if wouldConsent || !recent.learn(u) {
			return u.server.address, u.server.hash == recent.last && u.server != d.homeOf(u), nil
		}
	}
}

// proposeForQuestion sets the server that u would get, or an empty one after an error. d.mu is held.
func (d *Director) proposeForQuestion(u *user, recent recentUse) error {
	u.server = new(server)
	list := d.candidates(u)
	if len(list) == 0 {
		return ErrNoServer
	}
	s, _ := d.choose(u, list, recent)
	if s == nil {
		return errFindServer(errOutdatedCache(recent.remaining()))
	}
	u.server = s
	return nil
}

func errFindServer(err error) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "find the user's server", Err: err}
}

// LikelyServer is ServerOf without a question to the voters, so it overlooks sessions on other nodes. It
// returns "" if the account would have to wait for a server.
func (d *Director) LikelyServer(pool, name string) (address string) {
	now := d.now()
	d.mu.Lock()
	defer d.mu.Unlock()
	u := d.groupOf(pool, name)
	if u.admits() {
		return u.server.address
	}
	list := d.candidates(u)
	if u.leaving || len(list) == 0 {
		return ""
	}
	s, _ := d.choose(u, list, d.localUse(now, u))
	if s == nil {
		return ""
	}
	return s.address
}
