package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/bench/fakebackend"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/nginx"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/pgtest"
)

const (
	userPattern = "user%d"
	password    = "pass"
	clientLimit = 6000 // of Dovecot and nginx, with a reserve
)

// A peer is one column of a table: a server, or a number of nodes, that is measured.
type peer struct {
	name   string
	binary string // of Starling; "" for other servers
	// start starts it for a number of users. A proxy gets the addresses of the server behind it.
	start func(ctx context.Context, users int, behind backend) (*server, error)
}

// A backend has the addresses of the server behind a proxy. It is zero for other peers.
type backend struct {
	imap, lmtp string
	caFile     string // verifies the certificate at imap; "": it has no TLS
}

// A server is a running peer.
type server struct {
	imap, imaps, lmtp []string // host:port of each node
	pop3              string   // host:port; "" without POP3
	pids              []int
	certFile          string                      // of a Dovecot
	log               func() string               // returns the server's output
	restart           func(context.Context) error // nil: it cannot restart
	closers           []func() error
	nodes             []*node.Node        // nil for other servers than Starling
	fake              *fakebackend.Server // nil for real servers

	domain string                               // follows the name of a recipient, with its @
	empty  int64                                // bytes on disk before the first mail
	disk   func(context.Context) (int64, error) // returns the bytes that the mail takes
	index  func(context.Context) (int64, error) // waits for the search index, and returns its bytes; nil: there is none

	importMaildir func(ctx context.Context, user, dir string) error  // into INBOX; nil for nginx
	putScript     func(ctx context.Context, user, text string) error // activates a Sieve script; nil for nginx
}

func (s *server) close() error {
	var errs []error
	for _, f := range slices.Backward(s.closers) {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}

// starling measures nodes with these settings: several, or one with the number 1. They share a
// PostgreSQL server, which is measured with them, if the setting store.kind is postgres. A proxy
// has the kind none, unless it needs a listener for LMTP.
func starling(name, imapd string, nodes int, settings node.Settings) peer {
	return peer{name: name, binary: imapd, start: func(ctx context.Context, users int, behind backend) (_ *server, err error) {
		s := &server{}
		defer func() {
			if err != nil {
				err = errors.Join(err, s.close())
			}
		}()
		dir, err := os.MkdirTemp("", "starling")
		if err != nil {
			return nil, err
		}
		s.closers = append(s.closers, func() error { return os.RemoveAll(dir) })
		all := node.Settings{
			"server": {"log_level": "warn"},
			"imap":   {"max_per_user": 100_000, "max_per_address": 100_000},
			// Otherwise the first login of each user would take more time than all that is measured.
			"auth":   {"argon2_memory": "8KiB", "argon2_time": 1},
			"search": {"index": false}, // otherwise indexing the prepared mail would take CPU time
		}
		for section, keys := range settings {
			all[section] = maps.Clone(all[section])
			if all[section] == nil {
				all[section] = map[string]any{}
			}
			maps.Copy(all[section], keys)
		}
		s.disk = func(context.Context) (int64, error) { return diskUse(dir) }
		if all["store"]["kind"] == "postgres" {
			db, err := pgtest.Start("max_connections=1000")
			if err != nil {
				return nil, fmt.Errorf("PostgreSQL: %w", err)
			}
			s.closers = append(s.closers, db.Close)
			s.pids = append(s.pids, db.Pid())
			all["store"]["postgres"] = map[string]any{"dsn": db.URL("postgres"), "blobs": filepath.Join(dir, "blobs")}
			s.disk = func(context.Context) (int64, error) { return databaseUse(db, dir) }
		}
		if behind.imap != "" {
			keys := map[string]any{
				"address":        behind.imap,
				"lmtp":           behind.lmtp,
				"tls":            "none",
				"users":          []string{"*"},
				"login_burst":    1000,
				"login_interval": "0s",
			}
			if behind.caFile != "" {
				keys["tls"] = "implicit"
				keys["ca_file"] = behind.caFile
			}
			maps.Copy(keys, settings["upstream"])
			all["upstream"] = map[string]any{"behind": keys}
		}
		running, err := node.StartCluster(ctx, imapd, dir, nodes, all)
		if err != nil {
			return nil, err
		}
		s.closers = append(s.closers, func() error { return node.Close(running) })
		for _, n := range running {
			s.imap = append(s.imap, n.IMAP)
			s.imaps = append(s.imaps, n.IMAPS)
			s.pids = append(s.pids, n.PID())
			s.lmtp = append(s.lmtp, n.LMTP)
		}
		s.nodes = running
		first := running[0]
		s.log = func() string { return first.Log() }
		s.importMaildir = func(ctx context.Context, user, dir string) error {
			_, err := first.Run(ctx, "", "import", user, dir)
			return err
		}
		s.putScript = func(ctx context.Context, user, text string) error {
			_, err := first.Run(ctx, text, "sieve", "put", user, "main", "-")
			if err == nil {
				_, err = first.Run(ctx, "", "sieve", "activate", user, "main")
			}
			return err
		}
		s.restart = func(ctx context.Context) error {
			at := slices.Index(s.pids, first.PID())
			if err := errors.Join(first.Close(), first.Start(ctx)); err != nil {
				return err
			}
			s.pids[at] = first.PID()
			return nil
		}
		if all["search"]["index"] == true {
			s.index = func(ctx context.Context) (int64, error) { return awaitIndex(ctx, first) }
		}
		if domain, ok := all["auth"]["default_domain"].(string); ok {
			s.domain = "@" + domain
		}
		if behind.imap != "" {
			return s, nil
		}
		if s.empty, err = s.disk(ctx); err != nil {
			return nil, err
		}
		return s, addUsers(ctx, first, users)
	}}
}

// addUsers adds the users with the numbers from 1 to count. All have the hash of the first, because
// computing thousands of hashes would take minutes.
func addUsers(ctx context.Context, n *node.Node, count int) error {
	first := fmt.Sprintf(userPattern, 1)
	if err := n.AddUser(ctx, first, password); err != nil || count == 1 {
		return err
	}
	exported, err := n.Run(ctx, "", "user", "export", "--format", "passwd-file")
	if err != nil {
		return err
	}
	var list strings.Builder
	for i := 2; i <= count; i++ {
		list.WriteString(strings.Replace(exported, first, fmt.Sprintf(userPattern, i), 1))
	}
	_, err = n.Run(ctx, list.String(), "user", "import", "-")
	return err
}

// dovecotPeer measures Dovecot with a configuration, to which it adds the users. With Proxy, "behind"
// stands for the address of the server behind it.
func dovecotPeer(name string, c dovecot.Config) peer {
	return peer{name: name, start: func(ctx context.Context, users int, behind backend) (*server, error) {
		c := c
		c.Password, c.Clients, c.Proxy = password, clientLimit, behind.imap
		c.ProxyCA = behind.caFile
		if behind.imap == "" {
			for i := range users {
				c.Users = append(c.Users, fmt.Sprintf(userPattern, i+1))
			}
		}
		d, err := dovecot.Start(ctx, c)
		if err != nil {
			return nil, err
		}
		s := &server{
			imap:     []string{d.IMAP},
			imaps:    []string{d.IMAPS},
			lmtp:     []string{d.LMTP},
			pop3:     d.POP3,
			pids:     []int{d.PID()},
			certFile: d.CertFile,
			closers:  []func() error{d.Close},
		}
		s.log = func() string { return d.Log() }
		s.importMaildir = func(ctx context.Context, user, dir string) error {
			_, err := d.Doveadm(ctx, "", "import", "-u", user, "maildir:"+dir, "", "all")
			return err
		}
		s.putScript = func(_ context.Context, user, text string) error { return uploadScript(d.Sieve, user, text) }
		s.disk = func(context.Context) (int64, error) { return diskUse(d.Folder()) }
		s.restart = func(ctx context.Context) error {
			if err := errors.Join(d.Stop(time.Minute), d.Restart(ctx)); err != nil {
				return err
			}
			s.pids[0] = d.PID()
			return nil
		}
		return s, nil
	}}
}

// Processes that each serve many connections save a fork for each login. While memory is measured,
// each connection has a new process, as by default: a used one would seem to need less.
var (
	busyDovecot = dovecot.Config{Format: "sdbox", Reuse: 256}
	idleDovecot = dovecot.Config{Format: "sdbox"}
	lmtpDovecot = dovecot.Config{Format: "sdbox", Services: true}
	hibernating = dovecot.Config{Format: "sdbox", Hibernate: 2 * time.Second}
)

// nginxPeer measures nginx as a proxy. The default buffer takes less memory, but is many times slower.
// nginx has no LMTP, so mail goes directly to the server.
func nginxPeer(buffer string) peer { return nginxPeerWith(nginx.Config{Buffer: buffer}) }

// nginxPeerWith measures nginx with a configuration, to which it adds the backend.
func nginxPeerWith(c nginx.Config) peer {
	return peer{name: "nginx", start: func(ctx context.Context, users int, behind backend) (*server, error) {
		c := c
		c.Upstream = behind.imap
		c.UpstreamCA = behind.caFile
		c.Clients = max(clientLimit, users)
		n, err := nginx.Start(ctx, c)
		if err != nil {
			return nil, err
		}
		return &server{
			imap:    []string{n.IMAP},
			imaps:   []string{n.IMAPS},
			lmtp:    []string{behind.lmtp},
			pids:    []int{n.PID()},
			log:     n.Log,
			closers: []func() error{n.Close},
		}, nil
	}}
}

// direct connects clients without a proxy.
var direct = peer{name: "direct", start: func(_ context.Context, _ int, behind backend) (*server, error) {
	address := []string{behind.imap}
	return &server{imap: address, imaps: address, lmtp: []string{behind.lmtp}, log: func() string { return "" }}, nil
}}
