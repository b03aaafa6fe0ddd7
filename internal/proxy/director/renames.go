package director

import (
	"slices"
	"strings"
)

// Decisions name a server as UPSTREAM/ADDRESS. They must still hold when its pool gets another name, also while only
// some nodes have that name. An upstream that is not configured here counts as another name of a server's pool.

// setPools tells the decisions which upstreams are configured.
func (ds *Decisions) setPools(pools []Pool) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.upstreams = map[string]bool{}
	ds.poolsOf = map[string][]string{}
	for _, p := range pools {
		ds.upstreams[p.Name] = true
		for _, address := range p.Servers {
			ds.poolsOf[address] = append(ds.poolsOf[address], p.Name)
		}
	}
	before := ds.count
	ds.followRenames()
	ds.announceSince(before)
}

// followRenames gives a server the latest state and weight that it has under any name of its pool. The copies keep
// their times, so all nodes make the same ones. ds.mu is held.
func (ds *Decisions) followRenames() {
	type renamed struct {
		key  string   // under a name that is not configured
		keys []string // of the same server in the configured pools
	}
	var list []renamed
	for key := range ds.m {
		if keys := ds.configuredKeys(key); len(keys) > 0 {
			list = append(list, renamed{key, keys})
		}
	}
	for _, r := range list {
		for _, key := range r.keys {
			ds.copy(r.key, key)
		}
	}
	// Otherwise the old decision would return when its withdrawal is forgotten. Pools that share a server stay independent.
	for _, r := range list {
		if len(r.keys) == 1 {
			ds.copy(r.keys[0], r.key)
		}
	}
}

// configuredKeys returns the keys that replace the key of a state or weight whose upstream is not configured. ds.mu is held.
func (ds *Decisions) configuredKeys(key string) (keys []string) {
	prefixes := []string{State, Weight}
	i := slices.IndexFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	if i < 0 {
		return nil
	}
	for _, id := range ds.configuredIDs(strings.TrimPrefix(key, prefixes[i])) {
		keys = append(keys, prefixes[i]+id)
	}
	return keys
}

// configuredIDs returns the present IDs of a server whose upstream is not configured. ds.mu is held.
func (ds *Decisions) configuredIDs(id string) (ids []string) {
	upstream, address, _ := strings.Cut(id, "/")
	if ds.upstreams[upstream] {
		return nil
	}
	for _, pool := range ds.poolsOf[address] {
		ids = append(ids, pool+"/"+address)
	}
	return ids
}

// copy gives a key the decision of another one, if that is later. ds.mu is held.
func (ds *Decisions) copy(from, to string) {
	decision, known := ds.m[from]
	if known {
		decision.Key = to
		ds.add(decision)
	}
}

// moveFor returns the target to which an administrator has moved a user, or "". If that is a server of this
// pool under an earlier name, it has the present one.
func (ds *Decisions) moveFor(pool, user string) string {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	target := ds.m[Moved+user].Value
	_, address, _ := strings.Cut(target, "/")
	if id := pool + "/" + address; slices.Contains(ds.configuredIDs(target), id) {
		return id
	}
	return target
}

// MovedToMissing returns the users who were moved to a backend that is not configured, by its name.
func (d *Director) MovedToMissing() map[string][]string { return d.o.Decisions.movesToMissing() }

func (ds *Decisions) movesToMissing() map[string][]string {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	users := map[string][]string{}
	for key, decision := range ds.m {
		user, isMove := strings.CutPrefix(key, Moved)
		if !isMove || decision.Value == "" {
			continue
		}
		upstream, _, _ := strings.Cut(decision.Value, "/")
		onlyInPool := strings.HasPrefix(user, upstream+"/")
		if !ds.upstreams[upstream] && !onlyInPool {
			users[upstream] = append(users[upstream], user)
		}
	}
	return users
}
