package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/pause"
)

// growth measures the costs that grow with the nodes of a proxy, or with its age.
func growth(imapd string) []scene {
	onlyHints := proxySettings("track")
	onlyHints["cluster"]["lanes"] = []string{"broadcast"}
	onlyHints["upstream"]["idle"] = false
	onlyHints["proxy"] = map[string]any{"poll_min": "1h", "poll_max": "1h"}

	smallBudget := proxySettings("track")
	smallBudget["upstream"]["login_interval"] = "0s"
	smallBudget["tracker"] = map[string]any{"budget": "2MiB"} // the default would take 128 times as long to fill

	crash := measurement{
		name: "crash",
		run:  measureCrash,
		rows: []row{{"lost", "notifications lost of 1,500, by broadcast, after 3 of 5 nodes have crashed", "lost"}},
	}
	roaming := measurement{name: "roaming", run: measureRoaming}
	for round := 1; round <= roamingRounds; round++ {
		label := fmt.Sprintf("memory after logins from %s addresses, MiB", number(float64(round*roamingLogins)))
		roaming.rows = append(roaming.rows, row{fmt.Sprint("roaming_", round), label, fmt.Sprint(round)})
	}
	with := func(p peer, m measurement) scene {
		return scene{table: "growth", fake: true, peers: []peer{p}, list: []measurement{m}}
	}
	return []scene{
		with(starling("Starling", imapd, 1, proxySettings("track")), loginCost("one", "1 node")),
		with(starling("Starling", imapd, 30, proxySettings("track")), loginCost("thirty", "30 nodes")),
		with(starling("Starling", imapd, 5, onlyHints), crash),
		with(starling("Starling", imapd, 1, smallBudget), roaming),
	}
}

// loginCost measures logins from new addresses, and then their first SELECTs.
func loginCost(name, label string) measurement {
	const interval = 20 * time.Millisecond
	const phase = 10 * time.Second // includes each node's regular check of its status
	run := func(ctx context.Context, on, _ *server) (map[string]float64, error) {
		ctx, disconnect := context.WithCancel(ctx)
		defer disconnect()
		clients := make([]*client, phase/interval)
		var work errgroup.Group
		cpuMillis := func(operation func(i int) error) float64 {
			threads := proc.MeasureThreads(on.pids)
			began := time.Now()
			for i := 0; i < len(clients) && work.Wait() == nil; i++ {
				work.Go(func() error { return operation(i) })
				pause.Sleep(ctx, time.Until(began.Add(time.Duration(i+1)*interval)))
			}
			return proc.MeasureThreads(on.pids).Since(threads).CPUTime.Seconds() * 1000 / float64(len(clients))
		}
		pause.Sleep(ctx, phase/2) // the nodes have just met
		idle := cpuMillis(func(int) error { return nil })
		login := cpuMillis(func(i int) (err error) {
			clients[i], err = logIn(ctx, on.imaps[i%len(on.imaps)], i, i)
			return err
		})
		selection := cpuMillis(func(i int) error { return clients[i].do("SELECT INBOX", "a OK") })
		return map[string]float64{"login": login - idle, "select": selection - idle}, work.Wait()
	}
	return measurement{
		name: "login_cost_" + name,
		run:  run,
		rows: []row{
			{name + "_login_ms", label + ": CPU time for a login, ms", "login"},
			{name + "_select_ms", label + ": CPU time for the first SELECT, ms", "select"},
		},
	}
}

// measureCrash delivers mail through one node for the clients of another, which learns of it only by hints.
func measureCrash(ctx context.Context, on, _ *server) (map[string]float64, error) {
	const users = 1500
	clients := startCrowd(ctx, on.imaps[0], users, defaults.UpstreamsLoginInterval)
	defer clients.close()
	if !clients.awaitIdle(ctx, users, time.Minute) {
		return nil, errNotIdle
	}
	for _, n := range on.nodes[2:] {
		n.Kill()
		n.Process = nil // its exit code is no error
	}
	// The deliveries last until well after gossip has declared the nodes dead.
	sent, err := deliverTo(ctx, on.lmtp[1], rand.Perm(users), 15*time.Millisecond)
	if err != nil {
		return nil, err
	}
	notified := len(clients.latencies(ctx, sent, 2*time.Second))
	return map[string]float64{"lost": float64(users - notified)}, nil
}

const (
	roamingRounds = 3
	roamingLogins = 4000 // in each round
)

// measureRoaming lets a few users log in from ever new addresses.
func measureRoaming(ctx context.Context, on, _ *server) (map[string]float64, error) {
	const users = 200
	figures := map[string]float64{}
	for round := range roamingRounds {
		var work errgroup.Group
		work.SetLimit(8)
		for i := range roamingLogins {
			work.Go(func() error { return visit(ctx, on.imaps[0], i%users, round*roamingLogins+i) })
		}
		if err := work.Wait(); err != nil {
			return nil, err
		}
		figures[fmt.Sprint(round+1)] = float64(proc.MeasureMemory(on.pids).PSS) / 1024
	}
	return figures, nil
}
