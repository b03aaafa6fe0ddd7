// Package node runs the built imapd with its own directory, addresses, certificate and configuration.
package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/BurntSushi/toml"

	"github.com/starling-mail/starling/e2e/testhost"
)

// Settings are the sections of the configuration file, with their keys and values as in
// docs/reference/settings.md. The section upstream is different, as there may be several backends: each
// of its keys is the name of a backend, and the value is a map with the backend's settings. The
// sections webhook and watch have the same form. The section listen has further listeners: the keys
// are protocols, and the values addresses.
type Settings map[string]map[string]any

// FreePort, as the address of lmtp in the section listen, gives a node without a store the LMTP listeners of
// other nodes.
const FreePort = "free"

// A Node is one imapd, running or not. It keeps its addresses and data when it starts again.
type Node struct {
	*testhost.Process // nil before the first Start

	Binary     string
	ConfigFile string
	CertFile   string // self-signed, PEM
	IMAP       string // host:port, plain and STARTTLS
	IMAPS      string // host:port, TLS
	LMTP       string // host:port; "" if the node has no store of its own
	LMTPSocket string // Unix socket; "" if the node has no store of its own
	HasStore   bool

	enter  []string       // beginning of the command, see Host.Enter
	listen map[string]any // see Settings
}

// A Host is a machine on which a node can run, such as a netns.Machine. It has a network of its
// own, and all its ports are free.
type Host struct {
	Addr  string   // IPv4 address for connections from other machines
	Enter []string // beginning of a command that runs another command there
}

// stopTime is the time limit for stopping a node.
const stopTime = 2 * time.Minute

// New prepares a node in dir, which must be its own directory, on free loopback ports. New sets the
// keys that a node on loopback needs. Values in settings take precedence.
func New(binary, dir string, settings Settings) (*Node, error) {
	n := &Node{Binary: binary}
	for _, addr := range []*string{&n.IMAP, &n.IMAPS, &n.LMTP} {
		var err error
		if *addr, err = testhost.FreeAddr(); err != nil {
			return nil, err
		}
	}
	return n, n.prepare(dir, settings)
}

// NewAt prepares a node that runs on another host, on the usual ports. Its directory dir is on this
// machine.
func NewAt(h Host, binary, dir string, settings Settings) (*Node, error) {
	n := &Node{Binary: binary, IMAP: h.Addr + ":143", IMAPS: h.Addr + ":993", LMTP: h.Addr + ":24", enter: h.Enter}
	return n, n.prepare(dir, settings)
}

// prepare writes the node's certificate and configuration.
func (n *Node) prepare(dir string, settings Settings) error {
	n.ConfigFile, n.LMTPSocket = filepath.Join(dir, "config.toml"), filepath.Join(dir, "lmtp.sock")
	n.listen = maps.Clone(settings["listen"])
	n.HasStore = settings["store"]["kind"] != "none"
	if n.listen["lmtp"] == FreePort {
		delete(n.listen, "lmtp")
	} else if !n.HasStore {
		n.LMTP, n.LMTPSocket = "", ""
	}
	cert, key, err := testhost.SelfSigned(dir)
	if err != nil {
		return err
	}
	n.CertFile = cert
	data := filepath.Join(dir, "data")
	if err := os.MkdirAll(data, 0o700); err != nil {
		return err
	}
	text, err := toml.Marshal(configuration(n, data, key, settings))
	if err != nil {
		return err
	}
	return os.WriteFile(n.ConfigFile, text, 0o600)
}

func configuration(n *Node, data, key string, settings Settings) map[string]any {
	sections := Settings{
		"server": {
			"hostname":       "localhost",
			"data_dir":       data,
			"control_socket": filepath.Join(filepath.Dir(data), "control.sock"),
			"log_format":     "console",
		},
		"imap": {"plaintext_auth": "loopback"},
		"tls":  {"certificates": []map[string]any{{"cert": n.CertFile, "key": key}}},
	}
	for name, keys := range settings {
		if sections[name] == nil {
			sections[name] = map[string]any{}
		}
		maps.Copy(sections[name], keys)
	}
	listen := []map[string]any{{"address": n.IMAP, "protocol": "imap"}, {"address": n.IMAPS, "protocol": "imaps"}}
	if n.LMTP != "" {
		listen = append(listen, map[string]any{"address": n.LMTP, "protocol": "lmtp"}, map[string]any{"address": "unix:" + n.LMTPSocket, "protocol": "lmtp"})
	}
	for protocol, address := range n.listen {
		listen = append(listen, map[string]any{"address": address, "protocol": protocol})
	}
	delete(sections, "listen")
	file := map[string]any{"listen": listen}
	for name, keys := range sections {
		file[name] = keys
	}
	for _, table := range []string{"upstream", "webhook", "watch"} {
		var list []map[string]any
		for _, name := range slices.Sorted(maps.Keys(sections[table])) {
			one := map[string]any{"name": name}
			if table == "watch" {
				clear(one)
			}
			if keys, ok := sections[table][name].(map[string]any); ok {
				maps.Copy(one, keys)
			}
			list = append(list, one)
			file[table] = list
		}
	}
	return file
}

// Start starts the node and returns when it listens on all its ports.
func (n *Node) Start(ctx context.Context) (err error) {
	command := append(n.enter[:len(n.enter):len(n.enter)], n.Binary, "serve", "--config", n.ConfigFile)
	listens := []testhost.Endpoint{{Network: "tcp", Addr: n.IMAP}, {Network: "tcp", Addr: n.IMAPS}}
	if n.LMTP != "" {
		listens = append(listens, testhost.Endpoint{Network: "tcp", Addr: n.LMTP}, testhost.Endpoint{Network: "unix", Addr: n.LMTPSocket})
	}
	for _, address := range n.listen {
		listens = append(listens, testhost.Endpoint{Network: "tcp", Addr: address.(string)})
	}
	n.Process, err = testhost.Start(ctx, listens, command[0], command[1:]...)
	return err
}

// Close stops the node. An exit code other than 0 is an error.
func (n *Node) Close() error {
	if n.Process == nil { // not started, or the start failed
		return nil
	}
	return n.Stop(stopTime)
}

// Run runs a subcommand with the node's configuration and returns its standard output. The error
// contains its standard error.
func (n *Node) Run(ctx context.Context, stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, n.Binary, append(args, "--config", n.ConfigFile)...)
	cmd.Stdin = strings.NewReader(stdin)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("imapd %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// AddUser adds a user with a password.
func (n *Node) AddUser(ctx context.Context, name, password string) error {
	_, err := n.Run(ctx, password+"\n", "user", "add", name, "--password-stdin")
	return err
}

// AddUsers adds users with the same password. The error names all users who could not be added.
func (n *Node) AddUsers(ctx context.Context, names []string, password string) error {
	var errs []error
	for _, name := range names {
		errs = append(errs, n.AddUser(ctx, name, password))
	}
	return errors.Join(errs...)
}
