package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// runMember returns a running member of a cluster, which joins the given members.
func runMember(t *testing.T, name string, key cluster.Key, store *SharedStore, join ...*testSite) *testSite {
	t.Helper()
	s := newTestSite(t)
	s.write("cluster.keys", key.String()+"\n")
	c := s.configure("")
	c.Cluster.Enabled, c.Cluster.Name, c.Cluster.KeysFile = true, name, s.path("cluster.keys")
	c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
	for _, other := range join {
		c.Cluster.Join = append(c.Cluster.Join, other.member.GossipAddress().String())
	}
	return s.start(c, Options{Shared: store})
}

// runTwoMembers returns two nodes with one store, which can ask each other.
func runTwoMembers(t *testing.T, key cluster.Key) (n1, n2 *testSite) {
	t.Helper()
	store := new(SharedStore)
	n1 = runMember(t, "n1", key, store)
	n2 = runMember(t, "n2", key, store, n1)
	testwait.Until(t, "the nodes are connected", func() bool {
		return len(n1.member.Peers().Others()) == 1 && len(n2.member.Peers().Others()) == 1
	})
	return n1, n2
}

// TestKeyRotation: no step may cut off the other node, unless it is forced.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	ctx, oldKey, newKey := t.Context(), cluster.NewKey(), cluster.NewKey()
	oldPrint, newPrint := oldKey.Fingerprint().String(), newKey.Fingerprint().String()
	n1, n2 := runTwoMembers(t, oldKey)

	n1.fails(n1.keys.AddKey(ctx, oldKey.String()+"\n"+newKey.String()), "expected one key")
	n1.failsWithKind(n1.keys.UseKey(ctx, newPrint, admin.KeyChange{}), mailbox.NonExistent)
	n1.must(n1.keys.AddKey(ctx, newKey.String()))
	n1.fails(n1.keys.UseKey(ctx, newPrint, admin.KeyChange{}), "n2 does not have the key")

	n2.must(n2.keys.AddKey(ctx, newKey.String()))
	n1.must(n1.keys.UseKey(ctx, newPrint, admin.KeyChange{Wait: testTimeout}))
	n1.fails(n1.keys.RemoveKey(ctx, oldPrint, admin.KeyChange{}), "n2 uses the key")

	n2.must(n2.keys.UseKey(ctx, newPrint, admin.KeyChange{Wait: testTimeout}))
	n1.must(n1.keys.RemoveKey(ctx, oldPrint, admin.KeyChange{Wait: testTimeout}))

	lonely := cluster.NewKey()
	n1.must(n1.keys.AddKey(ctx, lonely.String()))
	n1.must(n1.keys.UseKey(ctx, lonely.Fingerprint().String(), admin.KeyChange{Force: true}))
	n1.must(n1.keys.UseKey(ctx, newPrint, admin.KeyChange{Force: true})) // so that it can say goodbye
}

// TestReloadedKeys: a key file with a fault adds no key, but still revokes keys, except the last.
func TestReloadedKeys(t *testing.T) {
	t.Parallel()
	first, second, third := cluster.NewKey(), cluster.NewKey(), cluster.NewKey()
	s := newTestSite(t)
	s.write("cluster.keys", first.String())
	c := s.configure("")
	c.Cluster.Enabled, c.Cluster.Name, c.Cluster.KeysFile = true, "n1", s.path("cluster.keys")
	c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
	n, _ := startQuiet(t, c) // without Run, which would reload the file itself

	for _, step := range []struct {
		file string
		want []cluster.Key
	}{
		{first.String() + "\n" + second.String(), []cluster.Key{first, second}},
		{second.String() + "\n" + third.String() + "\ndamaged", []cluster.Key{second}},
		{"damaged", []cluster.Key{second}},
	} {
		s.write("cluster.keys", step.file)
		_, fault := clusterKeys(c)
		err := n.keys.reload(c)
		if (err == nil) != (fault == nil) || err != nil && err.Error() != fault.Error() {
			t.Errorf("error %v, want %v", err, fault)
		}
		if got, want := ownKeys(n.member.Members()), mapped(step.want, cluster.Key.Fingerprint); !slices.Equal(got, want) {
			t.Errorf("keys %v, want %v", got, want)
		}
	}
}

// TestNodesOfOneProcess: they share their store, and answer each other.
func TestNodesOfOneProcess(t *testing.T) {
	t.Parallel()
	n1, n2 := runTwoMembers(t, cluster.NewKey())
	_, err := n1.local.AddUser(t.Context(), mailbox.User{Name: "ada"}, nil)
	n1.must(err)
	_, err = n2.local.User(t.Context(), "ada")
	n2.must(err)

	testwait.Until(t, "all nodes answer", func() bool {
		unanswered, err := n2.connections.Connections(t.Context(), admin.Selection{}, func(admin.Connection) {})
		return err == nil && len(unanswered) == 0
	})
}

// TestAnswers: each request goes to the part of the node that it is for, if the node has that part.
func TestAnswers(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := runSite(t, `upstream = [{ name = "far", address = "127.0.0.1:1", users = ["ada@example.org"] }]`)
	_, err := s.clusterStage.answer(ctx, "n2", nil)
	s.fails(err, "the request is empty")
	for _, kind := range []byte{nodemsg.Verify, nodemsg.Status} {
		_, err := s.clusterStage.answer(ctx, "n2", []byte{kind})
		if err != nil && strings.Contains(err.Error(), "no backends") {
			t.Errorf("request %q: %v", kind, err)
		}
	}

	c := config.Default()
	c.Cluster.Witness = true
	starting := bareNode(c, zerolog.Nop())
	if _, err := starting.answer(ctx, "n2", []byte{nodemsg.Clients}); err != errStarting {
		t.Errorf("during the start: %v", err)
	}
	if reply, err := starting.answer(ctx, "n2", []byte{nodemsg.Logins}); string(reply) != "{}" {
		t.Errorf("a witness tells of logins: %q, %v", reply, err)
	}
	starting.logOutWatches(mailbox.AccountID{1}) // it has no clients yet
}

func TestContinuousRebalancing(t *testing.T) {
	c := config.Default()
	c.Cluster.RebalanceRate = 7
	for on, want := range map[bool]int{false: 0, true: 7} {
		c.Cluster.Rebalance = on
		if got := bareNode(c, zerolog.Nop()).continuousRate(); got != want {
			t.Errorf("rebalance = %t: rate %d", on, got)
		}
	}
}

// TestRebalancingSkipsUnreadyNode: the load balancer would send it none of the released clients.
func TestRebalancingSkipsUnreadyNode(t *testing.T) {
	t.Parallel()
	n1, n2 := runTwoMembers(t, cluster.NewKey())
	testwait.Until(t, "both nodes count", func() bool { return len(n1.connections.Loads(t.Context()).Clients) == 2 })

	n2.stopping.Store(true)
	defer n2.stopping.Store(false)
	clients := n1.connections.Loads(t.Context()).Clients
	if _, counts := clients["n2"]; counts || len(clients) != 1 {
		t.Errorf("got the loads %v, want only that of n1", clients)
	}
}

// TestGroupHolder: only with the embedded store does a restarted node take over its own leases.
func TestGroupHolder(t *testing.T) {
	c := config.Default()
	for kind, same := range map[string]bool{config.StoreSQLite: true, config.StorePostgres: false} {
		c.Store.Kind = kind
		if before, after := groupHolder(c), groupHolder(c); (before == after) != same {
			t.Errorf("%s: %s, then %s", kind, before, after)
		}
	}
}
