//go:build linux

package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/patroni"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestPatroni replaces the primary of a real Patroni cluster while clients append mail. It logs the
// pauses for docs/internals/performance.md. make test-patroni runs it.
func TestPatroni(t *testing.T) {
	if os.Getenv("STARLING_PATRONI") == "" {
		t.Skip("runs with make test-patroni")
	}
	switchOver := func(t *testing.T, c *patroni.Cluster, _ *patroni.Member) {
		var done sync.WaitGroup // patronictl returns some seconds after the promotion
		t.Cleanup(done.Wait)
		done.Go(func() {
			if err := c.SwitchOver(context.WithoutCancel(t.Context())); err != nil {
				t.Error(err)
			}
		})
	}
	depose := func(_ *testing.T, _ *patroni.Cluster, leader *patroni.Member) { leader.KillPatroni() }
	crash := func(_ *testing.T, _ *patroni.Cluster, leader *patroni.Member) { leader.Crash() }
	freeze := func(t *testing.T, _ *patroni.Cluster, leader *patroni.Member) {
		for _, pid := range []int{leader.Patroni.PID(), leader.PID()} {
			thaw, err := pgtest.Freeze(pid)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(thaw)
		}
	}
	for _, c := range []failOver{
		{name: "switch-over", event: switchOver, synchronous: true, planned: true},
		{name: "asynchronous switch-over", event: switchOver, planned: true},
		{name: "crash", event: crash, synchronous: true},
		{name: "freeze", event: freeze, synchronous: true},
		{name: "Patroni dies", event: depose, synchronous: true},
		{name: "asynchronous Patroni dies", event: depose},
	} {
		t.Run(c.name, c.run)
	}
}

type failOver struct {
	name                 string
	event                func(t *testing.T, c *patroni.Cluster, leader *patroni.Member)
	synchronous, planned bool
}

// run starts two mail stores of two nodes each. One lists the servers, the other uses HAProxy.
func (f failOver) run(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cluster, err := patroni.Start(ctx, f.synchronous)
	t.Cleanup(func() {
		if err := cluster.Close(); err != nil {
			t.Error(err)
		}
		for _, m := range cluster.Members {
			if t.Failed() && m.Patroni != nil {
				t.Logf("Patroni of %s:\n%s", m.Addr, m.Patroni.Log())
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	leader, err := cluster.AwaitPrimary(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	admin, err := pgx.Connect(ctx, patroni.AdminURL(leader.Addr, "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	var listed []string
	for _, m := range cluster.Members {
		listed = append(listed, m.Addr)
	}
	var stores []*appenders
	for name, hosts := range map[string]string{"list": strings.Join(listed, ","), "haproxy": cluster.HAProxy} {
		for _, sql := range []string{`CREATE ROLE %s LOGIN PASSWORD 'secret'`, `CREATE DATABASE %[1]s OWNER %[1]s`} {
			if _, err := admin.Exec(ctx, fmt.Sprintf(sql, name)); err != nil {
				t.Fatal(err)
			}
		}
		stores = append(stores, &appenders{name: name, nodes: e2e.StartNodes(t, 2, "2s", node.Settings{"store": {"kind": "postgres", "postgres": map[string]any{
			"dsn": fmt.Sprintf("postgres://%[1]s:secret@%s/%[1]s?target_session_attrs=read-write", name, hosts), "blobs": t.TempDir(),
		}}})})
	}
	admin.Close(ctx)

	writing, stop := context.WithCancel(ctx)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, a := range stores {
		for i, n := range a.nodes {
			client := e2e.Login(t, n, nil)
			writers.Go(func() { a.write(writing, i, client) })
		}
	}
	await := func(since time.Time) {
		t.Helper()
		e2e.Within(t, time.Minute, "all nodes accept mail", func() bool {
			return !slices.ContainsFunc(stores, func(a *appenders) bool { return !a.wroteAfter(since) })
		})
	}
	await(time.Now().Add(2 * time.Second))
	f.event(t, cluster, leader)
	if _, err := cluster.AwaitPrimary(ctx, leader); err != nil {
		t.Fatal(err)
	}
	promoted := time.Now()
	await(promoted.Add(8 * time.Second))
	stop()
	writers.Wait()
	for _, a := range stores {
		a.report(t, f, promoted)
	}
}

// appenders append mail on both nodes of one store, and record the acknowledgements.
type appenders struct {
	name  string
	nodes []*node.Node

	mu      sync.Mutex
	acks    [2][]acknowledgement // by node
	refused int
}

type acknowledgement struct {
	subject string
	at      time.Time
}

func (a *appenders) write(ctx context.Context, index int, c *imapclient.Client) {
	for n := 0; ctx.Err() == nil; n++ {
		testwait.Pace(ctx, 50*time.Millisecond)
		subject := fmt.Sprint("mail ", index, "-", n)
		err := e2e.TryStore(c, e2e.Mail(subject))
		a.mu.Lock()
		if err == nil {
			a.acks[index] = append(a.acks[index], acknowledgement{subject, time.Now()})
		} else {
			a.refused++
		}
		a.mu.Unlock()
	}
}

func (a *appenders) wroteAfter(since time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !slices.ContainsFunc(a.acks[:], func(acks []acknowledgement) bool { return len(acks) == 0 || acks[len(acks)-1].at.Before(since) })
}

func (a *appenders) report(t *testing.T, f failOver, promoted time.Time) {
	there := e2e.Subjects(t, a.nodes[0])
	var longest time.Duration
	var resumed time.Time
	lost := 0
	for _, acks := range a.acks {
		for i, ack := range acks {
			if i > 0 && ack.at.Sub(acks[i-1].at) > longest {
				longest, resumed = ack.at.Sub(acks[i-1].at), ack.at
			}
			if slices.Contains(there, ack.subject) {
				continue
			}
			if lost++; f.synchronous || f.planned || ack.at.Sub(promoted) > 5*time.Second {
				t.Errorf("%s: %s is lost; it was acknowledged %v after the promotion", a.name, ack.subject, ack.at.Sub(promoted))
			}
		}
	}
	jumped := int(e2e.Select(t, e2e.Login(t, a.nodes[1], nil), "INBOX").UIDNext) > len(there)+1
	t.Logf("%s: pause %.1f s, until %.1f s after the promotion; %d appends refused, %d of %d lost; UIDs jumped: %t",
		a.name, longest.Seconds(), resumed.Sub(promoted).Seconds(), a.refused, lost, len(a.acks[0])+len(a.acks[1]), jumped)
	if f.planned && (jumped || a.refused > 0) {
		t.Errorf("%s: clients have noticed the switch-over\n%s\n%s", a.name, a.nodes[0].Log(), a.nodes[1].Log())
	}
}
