package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
	"github.com/starling-mail/starling/e2e/proc"
)

// helping measures the costs that the nodes of a cluster cause or spare each other.
func helping(imapd string) []scene {
	idle := peer{name: cluster, start: func(context.Context, int, backend) (*server, error) {
		return &server{log: func() string { return "" }}, nil // each measurement starts its own nodes
	}}
	on := func(name string, run func(context.Context, *trio) (map[string]float64, error), rows ...row) measurement {
		return measurement{
			name: name,
			rows: rows,
			run: func(ctx context.Context, _, _ *server) (map[string]float64, error) {
				return withTrio(ctx, imapd, run)
			},
		}
	}
	cost := func(name, label string) row { return row{name + "_cpu_ms", label + ": CPU time, ms", name} }
	return []scene{{
		table: "helping",
		once:  true,
		peers: []peer{idle},
		list: []measurement{
			on("relogin", loginsAgain,
				cost("hashed_login", "first login of a user, with TLS and SELECT"),
				cost("lost_login", "the same on another node, after the first was killed"),
				cost("rolled_login", "the same after all nodes were restarted in turn")),
			on("bystander", bystander,
				cost("bystander_100", "a change for a node without interest in it, at 100 a second"),
				cost("bystander_500", "the same at 500 a second")),
		},
	}}
}

// A trio is three nodes with the default settings, and their database.
type trio struct {
	nodes []*node.Node
	db    *pgtest.Server
}

func withTrio(
	ctx context.Context,
	imapd string,
	run func(context.Context, *trio) (map[string]float64, error),
) (_ map[string]float64, err error) {
	dir, err := os.MkdirTemp("", "starling")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	db, err := pgtest.Start()
	if err != nil {
		return nil, fmt.Errorf("PostgreSQL: %w", err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	nodes, err := node.StartCluster(ctx, imapd, dir, 3, node.Settings{
		"store": {
			"kind":     "postgres",
			"postgres": map[string]any{"dsn": db.URL("postgres"), "blobs": filepath.Join(dir, "blobs")},
		},
		"search": {"index": false}, // the node that indexes is interested in all changes
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, node.Close(nodes)) }()
	return run(ctx, &trio{nodes, db})
}

// selected logs in over TLS, and selects INBOX.
func selected(n *node.Node, user string) (*imapclient.Client, error) {
	c, err := imapclient.DialTLS(n.IMAPS, &imapclient.Options{TLSConfig: &tls.Config{InsecureSkipVerify: true}})
	if err != nil {
		return nil, err
	}
	err = c.Login(user, password).Wait()
	if err == nil {
		_, err = c.Select("INBOX", nil).Wait()
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// loginsAgain measures the CPU time of all nodes and the database for a login. Each user has a hash with
// its own salt and the default cost.
func loginsAgain(ctx context.Context, t *trio) (map[string]float64, error) {
	users := make([]string, 150)
	for i := range users {
		users[i] = fmt.Sprintf(userPattern, i+1)
	}
	if err := t.nodes[0].AddUsers(ctx, users, password); err != nil {
		return nil, err
	}
	figures := map[string]float64{}
	logIn := func(name string, n *node.Node) error {
		pids := []int{t.db.Pid(), t.nodes[0].PID(), t.nodes[1].PID(), t.nodes[2].PID()}
		before := proc.CPUSeconds(pids)
		for _, user := range users {
			c, err := selected(n, user)
			if err != nil {
				return err
			}
			c.Close()
		}
		figures[name] = (proc.CPUSeconds(pids) - before) * 1000 / float64(len(users))
		time.Sleep(time.Second) // for the last logins to reach the others
		return nil
	}
	if err := logIn("hashed_login", t.nodes[0]); err != nil {
		return nil, err
	}
	t.nodes[0].Kill()
	if err := logIn("lost_login", t.nodes[1]); err != nil {
		return nil, err
	}
	for i, n := range t.nodes {
		if i > 0 {
			if err := n.Close(); err != nil {
				return nil, err
			}
		}
		if err := n.Start(ctx); err != nil {
			return nil, err
		}
		time.Sleep(3 * time.Second) // to join, and to fetch the logins
	}
	return figures, logIn("rolled_login", t.nodes[2])
}

// bystander measures the CPU time of a node without clients while a client of another node changes flags,
// less the time that the node uses anyway.
func bystander(ctx context.Context, t *trio) (map[string]float64, error) {
	const length = 6 * time.Second // of each measurement
	const mail = "Subject: a\r\n\r\nb\r\n"
	if err := t.nodes[0].AddUser(ctx, "writer", password); err != nil {
		return nil, err
	}
	c, err := selected(t.nodes[0], "writer")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	appending := c.Append("INBOX", int64(len(mail)), nil)
	_, err = appending.Write([]byte(mail))
	if err := errors.Join(err, appending.Close()); err != nil {
		return nil, err
	}
	if _, err := appending.Wait(); err != nil {
		return nil, err
	}
	time.Sleep(time.Second)
	pid := t.nodes[2].PID()
	before := cpuTime(pid)
	time.Sleep(length)
	idleShare := float64(cpuTime(pid)-before) / float64(length)
	figures := map[string]float64{}
	flags := imap.StoreFlags{Flags: []imap.Flag{imap.FlagFlagged}}
	for _, rate := range []int{100, 500} {
		before := cpuTime(pid)
		began := time.Now()
		changes := 0
		for ; time.Since(began) < length; changes++ {
			time.Sleep(time.Until(began.Add(time.Second * time.Duration(changes) / time.Duration(rate))))
			if flags.Op == imap.StoreFlagsAdd {
				flags.Op = imap.StoreFlagsDel
			} else {
				flags.Op = imap.StoreFlagsAdd
			}
			if err := c.Store(imap.SeqSetNum(1), &flags, nil).Close(); err != nil {
				return nil, err
			}
		}
		time.Sleep(time.Second) // for the last batch
		used := float64(cpuTime(pid)-before) - idleShare*float64(time.Since(began))
		figures[fmt.Sprint("bystander_", rate)] = max(used, 0) / float64(time.Millisecond) / float64(changes)
	}
	return figures, nil
}

// cpuTime returns the CPU time of a process more exactly than proc.CPUSeconds.
func cpuTime(pid int) (sum time.Duration) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, path := range threads {
		var ns int64
		if b, err := os.ReadFile(path); err == nil {
			fmt.Sscan(string(b), &ns)
		}
		sum += time.Duration(ns)
	}
	return sum
}
