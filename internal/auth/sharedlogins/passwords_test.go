package sharedlogins

import (
	"testing"
	"testing/synctest"
	"time"
)

func newMember(keys ...string) *Memory {
	m := New(time.Hour, time.Hour)
	m.SetKeys(keys)
	return m
}

// copyPasswords does what a fetch does.
func copyPasswords(to, from *Memory) {
	for i := range shards {
		to.passwords.merge(from.passwords.shard(i))
	}
}

func TestRemovedKeyDropsPasswords(t *testing.T) {
	m, lagging, older := newMember("leaked"), newMember("new", "leaked"), newMember()
	for _, node := range []*Memory{m, lagging, older} {
		node.AddVerified("alice", "hash", "forged")
	}
	for _, keys := range [][]string{{"leaked", "new"}, {"new", "leaked"}} {
		if m.SetKeys(keys) || !m.Verified("alice", "hash", "forged") {
			t.Errorf("the keys %q drop the passwords", keys)
		}
	}
	if !m.SetKeys([]string{"new"}) || m.Verified("alice", "hash", "forged") || len(m.takeNews().Passwords) > 0 {
		t.Error("the password outlives the key")
	}
	for name, node := range map[string]*Memory{"that still has the key": lagging, "of an older version": older} {
		copyPasswords(m, node)
		if m.Verified("alice", "hash", "forged") {
			t.Errorf("the password comes back from a node %s", name)
		}
	}
	m.AddVerified("bob", "hash", "secret")
	copyPasswords(lagging, m)
	if !lagging.Verified("bob", "hash", "secret") {
		t.Error("a node with more keys refuses the password")
	}
}

func TestForgetPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, absent := newMember("k"), newMember("k")
		m.AddVerified("alice", "hash", "forged")
		m.AddVerified("bob", "other hash", "secret")
		copyPasswords(absent, m)

		m.ForgetPasswords("alice")
		copyPasswords(m, absent)
		copyPasswords(absent, m)
		for i, node := range []*Memory{m, absent} {
			if node.Verified("alice", "hash", "forged") || !node.Verified("bob", "other hash", "secret") {
				t.Errorf("node %d has not forgotten exactly the password of alice", i)
			}
		}

		time.Sleep(time.Second)
		m.AddVerified("alice", "hash", "secret")
		restarted := newMember("k")
		copyPasswords(restarted, m)
		copyPasswords(restarted, absent)
		if !restarted.Verified("alice", "hash", "secret") {
			t.Error("a later login is forgotten too")
		}
	})
}
