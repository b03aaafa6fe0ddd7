//go:build unix

package clients

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

const siteMaster = "mover"

// A proxySite has two nodes behind one address, in front of a pool of two Dovecots and of a further Dovecot. A
// third node only votes. At first, the address leads directly to the user's Dovecot.
type proxySite struct {
	balancer
	t      *testing.T
	useTLS bool // the address leads to the nodes' TLS ports

	pool   []*dovecot.Server
	second *dovecot.Server
	home   *dovecot.Server // serves the user

	serving, spare *node.Node
}

// A siteOperation is a planned operation with its name.
type siteOperation struct {
	name string
	run  func(*proxySite)
}

func startProxySite(t *testing.T, mode, gracePeriod string) *proxySite {
	s := &proxySite{t: t}
	storage := filepath.Join(e2e.PublicFolder(t), "mail")
	for _, host := range []string{"127.0.0.2", "127.0.0.3"} {
		c := dovecot.Config{Host: host, Folder: storage, Master: siteMaster, NoSync: true}
		s.pool = append(s.pool, e2e.StartDovecot(t, c, e2e.User))
	}
	s.second = e2e.StartDovecot(t, dovecot.Config{Master: siteMaster, NoSync: true}, e2e.User)
	s.home = s.pool[0]

	second := upstreamFromSetup(t, s.second.IMAP, mode)
	second["forward_address"] = true // the default, for reload
	pool := maps.Clone(second)
	delete(pool, "address")
	pool["servers"] = []string{s.pool[0].IMAP, s.pool[1].IMAP}
	pool["users"] = []string{"*@example.org"}
	certificate, key, err := testhost.SelfSigned(t.TempDir())
	e2e.Must(t, err)
	plan := e2e.Plan{Repair: "2s", Spots: e2e.LoopbackSpots(t, 3), Settings: node.Settings{
		"server":   {"grace_period": gracePeriod},
		"tls":      {"certificates": []map[string]any{{"cert": certificate, "key": key}}},
		"store":    {"kind": "none"},
		"auth":     {"default_domain": "example.org"},
		"upstream": {"pool": pool, "second": second},
		"director": {"voters": []string{"n1", "n2", "n3"}},
	}}
	nodes := plan.Start(t)
	for _, n := range nodes {
		n.CertFile = certificate
	}
	s.serving, s.spare = nodes[0], nodes[1]
	s.administer("upstream", "move", e2e.User, s.home.IMAP)
	s.awaitReady(s.serving)
	s.target.Store(s.home.IMAP)
	s.listen(t)
	return s
}

// upstreamFromSetup returns the table [[upstream]] that "imapd setup" writes for a backend.
func upstreamFromSetup(t *testing.T, backend, mode string) map[string]any {
	dir := t.TempDir()
	file := filepath.Join(dir, "config.toml")
	e2e.Run(t, e2e.Binary, "setup", "imap.example.org", "--config", file, "--data", dir, "--mode", mode,
		"--upstream", backend, "--upstream-tls", "none", "--listen-imap", e2e.FreeOn(t, 1), "--listen-imaps", e2e.FreeOn(t, 1))
	var written struct{ Upstream []map[string]any }
	_, err := toml.DecodeFile(file, &written)
	e2e.Must(t, err)
	delete(written.Upstream[0], "name")
	return written.Upstream[0]
}

func (s *proxySite) administer(args ...string) { e2e.Administer(s.t, s.serving, "", args...) }

func (s *proxySite) awaitReady(n *node.Node) {
	e2e.Within(s.t, e2e.Soon, "the node accepts the user", func() bool {
		c, err := e2e.TryLogin(n.IMAP, e2e.User, e2e.Password)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// changeNode sends new connections to the spare node, and returns the one that has served so far.
func (s *proxySite) changeNode() *node.Node {
	s.awaitReady(s.spare)
	s.serving, s.spare = s.spare, s.serving
	s.lead(s.serving)
	return s.spare
}

// lead sends new connections to a node.
func (s *proxySite) lead(n *node.Node) {
	if s.useTLS {
		s.target.Store(n.IMAPS)
	} else {
		s.target.Store(n.IMAP)
	}
}

// The planned operations. Each can be repeated.

func (s *proxySite) stopNode() {
	n := s.changeNode()
	e2e.Must(s.t, n.Close())
	e2e.Must(s.t, n.Start(s.t.Context()))
	e2e.AwaitStreams(s.t, n, 2)
}

func (s *proxySite) drainNode() {
	n := s.changeNode()
	e2e.Administer(s.t, n, "", "cluster", "drain", "--delay", "0s")
	e2e.Administer(s.t, n, "", "cluster", "drain", "--off")
}

// reloadNode changes a setting of the pool that needs new connections.
func (s *proxySite) reloadNode() {
	text, err := os.ReadFile(s.serving.ConfigFile)
	e2e.Must(s.t, err)
	old, replacement := "forward_address = true", "forward_address = false"
	if strings.Contains(string(text), replacement) {
		old, replacement = replacement, old
	}
	e2e.Reconfigure(s.t, s.serving, old, replacement)
}

func (s *proxySite) moveUser() {
	s.pool[0], s.pool[1] = s.pool[1], s.pool[0]
	s.home = s.pool[0]
	s.administer("upstream", "move", e2e.User, s.home.IMAP)
}

func (s *proxySite) drainServer() {
	s.pool[0], s.pool[1] = s.pool[1], s.pool[0]
	s.home = s.pool[0]
	s.administer("upstream", "up", s.home.IMAP)
	s.administer("upstream", "drain", s.pool[1].IMAP)
}

// migrateUser leads from the pool to the second Dovecot, or back.
func (s *proxySite) migrateUser() {
	name, target := "second", s.second
	if s.home == s.second {
		name, target = "pool", s.pool[0]
	}
	local, _, _ := strings.Cut(e2e.User, "@")
	e2e.Must(s.t, os.RemoveAll(target.Mail(local)))
	dir := s.t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\nrm -rf %[2]s\nuntil cp -a %[1]s %[2]s; do rm -rf %[2]s; done\n", s.home.Mail(local), target.Mail(local))
	copier := e2e.WriteFile(s.t, dir, "copy", script)
	e2e.Must(s.t, os.Chmod(copier, 0o700))
	password := e2e.WriteFile(s.t, dir, "password", e2e.Password)
	s.administer("migrate", e2e.User, "--to", name, "--copy", copier, "--master-user", siteMaster, "--password-file", password)
	s.home = target
}
