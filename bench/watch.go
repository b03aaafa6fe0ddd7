package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

const (
	manyWatched      = 100_000 // accounts whose cost is measured
	watchConnections = 400     // events.watch_connections of the nodes that may use IDLE
	// The numbers of mails for a median. Slow paths get few.
	manyMails = 21
	fewMails  = 5
	// mailPause lets the node return to IDLE. Dovecot reports mail at once if it arrives before that.
	mailPause = 300 * time.Millisecond
)

// watching measures accounts on Dovecot that one node watches without clients.
func watching(imapd string) []scene {
	self := peer{name: "Starling", start: func(context.Context, int, backend) (*server, error) {
		return &server{log: func() string { return "" }}, nil // the measurement starts its own servers
	}}
	figure := func(key, label string) row { return row{"watch_" + key, label, key} }
	return []scene{{
		table: "watching",
		once:  true,
		peers: []peer{self},
		list: []measurement{{
			name: "watch",
			run:  func(ctx context.Context, _, _ *server) (map[string]float64, error) { return measureWatches(ctx, imapd) },
			rows: []row{
				figure("lmtp_ms", "from a delivery through Starling's LMTP to the webhook, ms"),
				figure("ox_ms", "from a delivery with a hint of Dovecot, ms"),
				figure("idle_ms", "from a delivery that only IDLE shows, ms"),
				figure("phone_ms", "from a delivery through LMTP to a push notification (ntfy), ms"),
				figure("busy_ms", "through LMTP to the webhook, while 100,000 accounts are compared, ms"),
				figure("connections", "100,000 accounts: most connections to the server"),
				figure("kib", "100,000 accounts: memory for each, KiB"),
				figure("cpu_ms", "first poll of an account: the node's CPU time, ms"),
			},
		}},
	}}
}

// A watchLab is Dovecot, and a receiver of the events about its accounts.
type watchLab struct {
	imapd, admin, hook string
	users              []string
	dovecot            *dovecot.Server
	started            chan struct{}
	told, noticed      chan time.Time // the webhook, the phone
	phone              bool           // median waits for notices too
	mails              int
	figures            map[string]float64
	baseMemory         float64 // KiB of a node that watches few accounts
}

func measureWatches(ctx context.Context, imapd string) (_ map[string]float64, err error) {
	l := &watchLab{
		imapd:   imapd,
		started: make(chan struct{}, manyWatched),
		told:    make(chan time.Time, 1),
		noticed: make(chan time.Time, 1),
	}
	for i := range manyWatched {
		l.users = append(l.users, fmt.Sprintf(userPattern+"@example.org", i+1))
	}
	if l.admin, err = testhost.FreeAddr(); err != nil {
		return nil, err
	}
	l.dovecot, err = dovecot.Start(ctx, dovecot.Config{
		Users:    l.users,
		Password: password,
		Master:   "master",
		Services: true,
		Metadata: true,
		Hints:    "http://" + l.admin + "/hint",
		Reuse:    1000,
		NoSync:   true,
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.dovecot.Close()) }()
	const notifyEntry = "/private/vendor/vendor.dovecot/http-notify"
	hinted := l.users[1]
	_, err = l.dovecot.Doveadm(ctx, "", "mailbox", "metadata", "set", "-u", hinted, "-s", "", notifyEntry, "user="+hinted)
	if err != nil {
		return nil, err
	}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var e struct{ Kind string }
		_ = json.NewDecoder(r.Body).Decode(&e) // a notice for ntfy has no kind
		switch {
		case e.Kind == "watch.started":
			l.started <- struct{}{}
		case r.URL.Path == "/ntfy/":
			l.noticed <- time.Now()
		default:
			l.told <- time.Now()
		}
	}))
	defer receiver.Close()
	l.hook = receiver.URL

	l.figures = map[string]float64{}
	errHints := l.with(ctx, 2, 0, l.measureHints)
	errIdle := l.with(ctx, 2, watchConnections, l.measureIdle)
	errMany := l.with(ctx, manyWatched, watchConnections, l.measureMany)
	return l.figures, errors.Join(errHints, errIdle, errMany)
}

// measureHints measures a node that watches few accounts without IDLE, and so depends on hints.
func (l *watchLab) measureHints(ctx context.Context, n *node.Node) (err error) {
	l.figures["lmtp_ms"], err = l.median(ctx, n.LMTP, l.users[0], manyMails)
	if err != nil {
		return err
	}
	l.figures["ox_ms"], err = l.median(ctx, l.dovecot.LMTP, l.users[1], manyMails)
	if err != nil {
		return err
	}
	l.baseMemory = float64(proc.MeasureMemory([]int{n.PID()}).PSS)
	if _, err := n.Run(ctx, "", "user", "device", "add", l.users[0], "ntfy", "--topic", "bench"); err != nil {
		return err
	}
	l.phone = true
	l.figures["phone_ms"], err = l.median(ctx, n.LMTP, l.users[0], fewMails)
	l.phone = false
	return err
}

// measureIdle measures deliveries that the node learns of only by IDLE.
func (l *watchLab) measureIdle(ctx context.Context, _ *node.Node) (err error) {
	l.figures["idle_ms"], err = l.median(ctx, l.dovecot.LMTP, l.users[0], fewMails)
	return err
}

// measureMany measures a node during its first polls of manyWatched accounts.
func (l *watchLab) measureMany(ctx context.Context, n *node.Node) (err error) {
	pids := []int{n.PID()}
	cpuBefore := proc.CPUSeconds(pids)
	for range 150 { // the accounts with IDLE come first
		time.Sleep(100 * time.Millisecond)
		open, err := proc.Connections(l.dovecot.IMAP)
		if err != nil {
			return err
		}
		l.figures["connections"] = max(l.figures["connections"], float64(open))
	}
	polled := float64(max(len(l.started), 1))
	l.figures["cpu_ms"] = (proc.CPUSeconds(pids) - cpuBefore) * 1000 / polled
	l.figures["busy_ms"], err = l.median(ctx, n.LMTP, l.users[manyWatched-1], manyMails)
	l.figures["kib"] = (float64(proc.MeasureMemory(pids).PSS) - l.baseMemory) / manyWatched
	return err
}

// with calls f with a new node, after the watches of two of its accounts have begun.
func (l *watchLab) with(ctx context.Context, accounts, connections int, f func(context.Context, *node.Node) error) (err error) {
	dir, err := os.MkdirTemp("", "starling")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes, err := node.StartCluster(ctx, l.imapd, dir, 1, node.Settings{
		"server": {"log_level": "warn"},
		"admin":  {"listen": l.admin},
		"search": {"index": false},
		"events": {"watch_connections": connections},
		"push":   {"ntfy": []string{l.hook + "/ntfy"}},
		"upstream": {"dovecot": map[string]any{
			"address":         l.dovecot.IMAP,
			"tls":             "none",
			"lmtp":            l.dovecot.LMTP,
			"users":           []string{"*"},
			"login":           "master",
			"master_user":     "master",
			"master_password": password,
		}},
		"watch": {"": map[string]any{"users": l.users[:accounts]}},
		"webhook": {"bench": map[string]any{
			"url":      l.hook,
			"secret":   "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
			"describe": true,
			"kinds":    []string{"messages.added", "watch.started"},
		}},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close(nodes)) }()
	for range 2 {
		if _, err := next(ctx, l.started); err != nil {
			return err
		}
	}
	return f(ctx, nodes[0])
}

func next[T any](ctx context.Context, c <-chan T) (v T, err error) {
	select {
	case v = <-c:
	case <-ctx.Done():
		err = ctx.Err()
	case <-time.After(time.Minute):
		err = errors.New("the webhook has got no event for a minute")
	}
	return v, err
}

// median delivers mails one after the other, and returns the median time from the server's answer to
// the request for the webhook or the phone, in ms.
func (l *watchLab) median(ctx context.Context, lmtp, user string, count int) (float64, error) {
	c, err := rawclient.DialLMTP(lmtp)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	var times []float64
	for range count {
		time.Sleep(mailPause)
		l.mails++
		err := c.Send(fmt.Sprintf("Subject: mail %d\r\n\r\ntext\r\n", l.mails), user)
		if err != nil {
			return 0, err
		}
		delivered := time.Now()
		told, err := next(ctx, l.told)
		if l.phone && err == nil {
			told, err = next(ctx, l.noticed)
		}
		if err != nil {
			return 0, err
		}
		times = append(times, told.Sub(delivered).Seconds()*1000)
	}
	slices.Sort(times)
	return times[count/2], nil
}
