package sharedlogins

import (
	"slices"
	"sync"
)

// userTagSize is the number of bytes at the beginning of a password's digest that depend only on
// the user. Users with the same tag lose their digests together, which costs them one hash.
const userTagSize = 4

// passwords are the digests of right passwords.
//
// Anybody with a key of the cluster can send digests. So the invariant is that every digest has
// passed only through nodes all of whose keys this node still has.
type passwords struct {
	mu      sync.Mutex // makes each method one step; taken before the lock of digests
	keys    []string   // fingerprints of this node's cluster keys
	digests set        // of passwords, and tombstones
}

// passwordDigest is keyed with the stored hash. So it is useless without the store, and never
// matches after the password has changed.
func passwordDigest(user, hash, password string) digest {
	d := digestOf(hash, password)
	tag := digestOf("user", user)
	copy(d[:userTagSize], tag[:])
	return d
}

// tombstone returns the digest that has only the user's tag. Its record voids the user's digests up
// to its time, also those that arrive later from a node that has missed it.
func (d digest) tombstone() digest {
	clear(d[userTagSize:])
	return d
}

// Verified reports whether password was found to match the user's stored hash. If so, it notes a
// new login.
func (m *Memory) Verified(user, hash, password string) bool {
	d := passwordDigest(user, hash, password)
	p := m.passwords
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.digests.has(d) {
		return false
	}
	p.digests.add(d)
	return true
}

// HasOtherPassword reports whether the user has a remembered password besides this one.
func (m *Memory) HasOtherPassword(user, hash, password string) (found bool) {
	own := passwordDigest(user, hash, password)
	tombstone := own.tombstone()
	m.passwords.digests.visitShard(own.shard(), func(r record) {
		if r.digest.tombstone() == tombstone && r.digest != tombstone && r.digest != own {
			found = true
		}
	})
	return found
}

// AddVerified notes a login with a password that matches the user's stored hash.
func (m *Memory) AddVerified(user, hash, password string) {
	m.passwords.digests.add(passwordDigest(user, hash, password))
}

// ForgetPasswords drops the remembered passwords of a user, on all nodes.
func (m *Memory) ForgetPasswords(user string) {
	tombstone := passwordDigest(user, "", "").tombstone()
	p := m.passwords
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeUser(record{digest: tombstone, at: unixNow()})
	p.digests.add(tombstone)
}

// SetKeys sets the fingerprints of this node's cluster keys. If one of the previous keys is
// missing, SetKeys drops all remembered passwords, and reports that.
func (m *Memory) SetKeys(fingerprints []string) (dropped bool) {
	p := m.passwords
	p.mu.Lock()
	defer p.mu.Unlock()
	dropped = !containsAll(fingerprints, p.keys)
	if dropped {
		p.digests.clear()
	}
	p.keys = slices.Clone(fingerprints)
	return dropped
}

func containsAll(list, wanted []string) bool {
	for _, s := range wanted {
		if !slices.Contains(list, s) {
			return false
		}
	}
	return true
}

// removeUser removes the digests that a tombstone voids. The caller holds the lock.
func (p *passwords) removeUser(tombstone record) {
	p.digests.removeFunc(tombstone.digest.shard(), func(d digest, at unixTime) bool {
		return d.tombstone() == tombstone.digest && at <= tombstone.at
	})
}

// merge adds the records of a node that has the given keys, unless this node lacks one of them.
func (p *passwords) merge(b []byte, senderKeys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(senderKeys) == 0 || !containsAll(p.keys, senderKeys) {
		return
	}
	for r := range records(b) {
		tombstone := r.digest.tombstone()
		voidUntil, found := p.digests.lastLogin(tombstone)
		if found && r.at <= voidUntil {
			continue
		}
		if r.digest == tombstone {
			p.removeUser(r)
		}
		p.digests.put(r)
	}
}

// takeNews removes and returns the records that wait to be sent, with the keys for merge.
func (p *passwords) takeNews() (b []byte, keys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.digests.takeNews(), p.keys
}

// shard returns the records of a shard, with the keys for merge.
func (p *passwords) shard(i int) (b []byte, keys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.digests.appendShard(nil, i), p.keys
}

// recent returns the records of logins from a time on, with the keys for merge.
func (p *passwords) recent(since unixTime) (b []byte, keys []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.digests.recent(since), p.keys
}
