package main

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/status/probe"
	"github.com/starling-mail/starling/internal/telemetry/serverlog"
)

// demoText is the introduction that a demonstration prints after its start.
//
//go:embed demo.txt
var demoText string

// Users of a demonstration.
const (
	demoUser   = "alice@localhost"
	demoProber = "bob@localhost" // for the probe
)

// joinTime is the time in which the nodes of a demonstration must find each other.
const joinTime = 30 * time.Second

// demoOptions are the flags of a demonstration.
type demoOptions struct {
	data       string // empty: a temporary directory
	proxy      bool
	gossipOnly bool
	anyPort    bool
	logLevel   string
	interval   time.Duration
}

func (a *app) demoCommand() *cobra.Command {
	var o demoOptions
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Try a cluster of three proxies or servers on this machine",
		Long: `Run a cluster of three nodes in one process, on the addresses 127.0.0.11 to 127.0.0.13.
With --proxy, they are proxies in front of one IMAP server, which the demo starts on 127.0.0.10.
Otherwise they keep the mail themselves, and share an embedded store instead of a database.

The command creates users and prints how to connect a mail client. A probe then shows how soon
each node reports the changes made on the others. Sample users receive mail all the time,
so the console's overview shows the cluster at work.

All data is in a temporary directory, which is removed at the end, or in --data, which is kept.
Ctrl-C stops the probe, prints its measurements and stops the nodes.

Exit codes: 0 ended by Ctrl-C; 1 a node did not start or has failed; 2 wrong usage.`,
		Example: `  imapd demo --proxy
  imapd demo --proxy --gossip-only
  imapd demo
  imapd demo --data /tmp/cluster`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := zerolog.ParseLevel(o.logLevel); err != nil || o.interval < 0 {
				return usageErrorf("--log-level must be debug, info, warn or error, and --interval not negative")
			}
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			r := demoRunner{options: o, stdout: a.stdout, stderr: a.stderr}
			return r.run(ctx)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.data, "data", "", "`directory` for all data, kept at the end (default: a temporary one)")
	flags.BoolVar(&o.proxy, "proxy", false, "run the nodes as proxies in front of one IMAP server")
	flags.BoolVar(&o.gossipOnly, "gossip-only", false, "send events by memberlist's broadcast alone, without streams")
	flags.BoolVar(&o.anyPort, "any-port", false, "listen on free ports instead of 1143, 1993 and others")
	flags.StringVar(&o.logLevel, "log-level", "warn", "log level of the nodes: debug, info, warn or error")
	flags.DurationVar(&o.interval, "interval", 2*time.Second, "pause between the probe's rounds")
	return cmd
}

// A demoRunner starts and shows a demonstration.
type demoRunner struct {
	options        demoOptions
	stdout, stderr io.Writer
}

// run runs a demonstration until ctx ends or a node fails.
func (r demoRunner) run(ctx context.Context) (err error) {
	data := r.options.data
	if data == "" {
		data, err = os.MkdirTemp("", "starling-demo-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(data)) }()
	}
	folder, err := filepath.Abs(data)
	if err != nil {
		return err
	}
	d, err := r.start(ctx, folder)
	if err != nil {
		return err
	}
	watched, cancel := d.run(ctx)
	defer cancel()
	err = r.show(watched, d)
	if errors.Is(err, context.Canceled) {
		err = nil // Ctrl-C, or a failed node, whose error d.stop returns
	}
	return errors.Join(err, d.stop())
}

// show prints how to use the nodes, and runs the probe until ctx ends.
func (r demoRunner) show(ctx context.Context, d *demo) error {
	if err := d.awaitStreams(ctx); err != nil {
		return err
	}
	passwords, err := d.makeUsers(ctx)
	if err != nil {
		return err
	}
	stopTraffic, err := d.startTraffic(ctx)
	if err != nil {
		return err
	}
	defer stopTraffic()
	if err := d.introduce(r.stdout, passwords); err != nil {
		return err
	}
	p := probe.DefaultOptions()
	p.User = demoProber
	p.Password = passwords[demoProber]
	p.Count = 0
	p.Interval = r.options.interval
	p.MaxLatency = p.Wait // failures are shown, and do not end the demonstration
	for _, s := range d.servers {
		p.Nodes = append(p.Nodes, probe.Node{Name: s.name, Addr: s.addresses[config.ProtocolIMAP], Security: probe.Plain})
	}
	err = prober{stdout: r.stdout, verbose: true}.run(ctx, p)
	if e, ok := errors.AsType[*exitError](err); ok && e.code == exitNotTold { // a node may have been drained
		err = nil
	}
	return err
}

// prepareDemo creates the key file and the certificate that all nodes share.
func prepareDemo(folder string) error {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	keys := []byte(cluster.NewKey().String() + "\n")
	if err := os.WriteFile(filepath.Join(folder, "cluster.keys"), keys, 0o600); err != nil {
		return err
	}
	var addresses []net.IP
	for i := range demoNodes {
		addresses = append(addresses, net.ParseIP(demoHost(i)))
	}
	return certificates.SelfSigned(filepath.Join(folder, "tls.crt"), filepath.Join(folder, "tls.key"), addresses...)
}

// makeUsers creates the visitor's and the probe's user, and returns their passwords.
func (d *demo) makeUsers(ctx context.Context) (map[string]string, error) {
	for _, name := range []string{demoUser, demoProber} {
		if err := d.setUser(ctx, name, d.passwords[name]); err != nil {
			return nil, err
		}
	}
	return d.passwords, nil
}

func newDemoPassword() string { return strings.ToLower(rand.Text()[:12]) }

// setUser creates a user, or sets the password of an existing one.
func (d *demo) setUser(ctx context.Context, name, password string) error {
	control := cmp.Or(d.backend, d.servers[0]).Admin()
	there, err := control.Do(ctx, admin.ListUsers{})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(there, func(u admin.User) bool { return u.Name == name }) {
		_, err = control.Do(ctx, admin.SetPassword{User: name, Password: password})
	} else {
		_, err = control.Do(ctx, admin.NewUser{Name: name, Password: password, Admin: name == demoUser})
	}
	if err != nil {
		return fmt.Errorf("user %s: %w", name, err)
	}
	return nil
}

// introduce prints the addresses of the nodes. For each node it writes a configuration file, with
// which subcommands reach the node.
func (d *demo) introduce(out io.Writer, passwords map[string]string) error {
	type nodeRow struct{ Name, Host, IMAPS, IMAP, LMTP, Console string }
	about := struct {
		Nodes                                  []nodeRow
		User, Password, Prober, ProberPassword string
		Backend                                string // its IMAP address; empty without --proxy
		Program, Folder                        string
	}{
		User:           demoUser,
		Password:       passwords[demoUser],
		Prober:         demoProber,
		ProberPassword: passwords[demoProber],
		Program:        os.Args[0],
		Folder:         d.folder,
	}
	for _, s := range d.servers {
		addresses := s.addresses
		about.Nodes = append(about.Nodes, nodeRow{
			Name:    s.name,
			Host:    hostport.Host(addresses[config.ProtocolIMAP]),
			IMAPS:   hostport.Port(addresses[config.ProtocolIMAPS]),
			IMAP:    hostport.Port(addresses[config.ProtocolIMAP]),
			LMTP:    hostport.Port(addresses[config.ProtocolLMTP]),
			Console: hostport.Port(addresses[node.ProtocolConsole]),
		})
	}
	if d.backend != nil {
		about.Backend = d.backend.addresses[config.ProtocolIMAPS]
	}
	for _, s := range d.all() {
		text := "# For subcommands, which reach the node by its control socket.\n" +
			fmt.Sprintf("[server]\ndata_dir = %q\ncontrol_socket = %q\n", d.folder, s.socket)
		if d.backend != nil && s != d.backend {
			text += d.upstreamTable()
		}
		if err := os.WriteFile(filepath.Join(d.folder, s.name+".toml"), []byte(text), 0o600); err != nil {
			return err
		}
	}
	return display.Fill(out, demoText, about)
}

// demoNodes is the number of nodes of a demonstration.
const demoNodes = 3

// demoHost returns the address of a node.
func demoHost(i int) string { return fmt.Sprint("127.0.0.", 11+i) }

// A demo has several nodes in one process, which share one embedded store or one backend.
type demo struct {
	folder    string
	store     node.SharedStore
	servers   []*demoServer     // the members of the cluster
	backend   *demoServer       // nil without --proxy
	passwords map[string]string // of demoUser and demoProber
}

// all returns the backend, if there is one, and then the members.
func (d *demo) all() []*demoServer {
	if d.backend == nil {
		return d.servers
	}
	return append([]*demoServer{d.backend}, d.servers...)
}

// A demoServer is one node.
type demoServer struct {
	*node.Server
	name      string
	addresses map[string]string // by protocol; a drain replaces the listeners, but not their ports
	socket    string            // path of the control socket
	level     *serverlog.Level
	end       context.CancelFunc // stops the node
	done      chan struct{}      // closed when the node has stopped
	err       error              // the result of run, once done is closed
}

// start creates the nodes. They do not serve clients yet.
func (r demoRunner) start(ctx context.Context, folder string) (_ *demo, err error) {
	if err := prepareDemo(folder); err != nil {
		return nil, err
	}
	d := &demo{
		folder:    folder,
		passwords: map[string]string{demoUser: newDemoPassword(), demoProber: newDemoPassword()},
	}
	defer func() {
		if err != nil {
			for _, s := range d.all() {
				err = errors.Join(err, s.Close())
			}
		}
	}()
	if r.options.proxy {
		d.backend, err = r.startServer(ctx, demoBackendConfig(folder, r.options), nil)
		if err != nil {
			return nil, err
		}
	}
	var join []string
	for i := range demoNodes {
		c := demoConfig(folder, fmt.Sprint("n", i+1), demoHost(i), join, r.options)
		store := &d.store
		if r.options.proxy {
			d.configureProxy(c)
			store = nil
		}
		s, err := r.startServer(ctx, c, store)
		if err != nil {
			return nil, err
		}
		d.servers = append(d.servers, s)
		if i == 0 {
			join = []string{s.Member().Members()[0].Gossip.String()}
		}
	}
	return d, nil
}

// startServer creates one node. store is nil unless it shares the embedded store with others.
func (r demoRunner) startServer(ctx context.Context, c *config.Config, store *node.SharedStore) (*demoServer, error) {
	log, level := serverlog.New(unguarded(r.stderr), c.Server)
	s, err := node.Start(ctx, c, node.Options{Log: log, Shared: store})
	inUse := errors.Is(err, node.ErrAddressInUse) || errors.Is(err, syscall.EADDRINUSE)
	if inUse && !r.options.anyPort {
		err = fmt.Errorf("%w; --any-port listens on free ports instead", err)
	}
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", c.Cluster.Name, err)
	}
	return &demoServer{
		Server:    s,
		name:      c.Cluster.Name,
		addresses: s.Addresses(),
		socket:    c.Server.ControlSocket,
		level:     level,
	}, nil
}

// demoConfig returns the configuration of a node. A configuration file cannot describe such a
// cluster, since several nodes can share an embedded store only within one process.
func demoConfig(folder, name, host string, join []string, o demoOptions) *config.Config {
	port := func(number string) string {
		if o.anyPort {
			number = "0"
		}
		return net.JoinHostPort(host, number)
	}
	c := config.Default()
	c.Server.Hostname = "localhost"
	c.Server.DataDir = folder
	c.Server.ControlSocket = filepath.Join(folder, name+".sock")
	c.Server.LogLevel = o.logLevel
	c.TLS.Certificates = []config.Certificate{{Cert: filepath.Join(folder, "tls.crt"), Key: filepath.Join(folder, "tls.key")}}
	c.Listen = []config.Listen{
		{Address: port("1143"), Protocol: config.ProtocolIMAP},
		{Address: port("1993"), Protocol: config.ProtocolIMAPS},
		{Address: port("1024"), Protocol: config.ProtocolLMTP},
	}
	c.Console.Listen = port("8443")
	c.IMAP.PlaintextAuth = config.PlaintextLoopback
	c.IMAP.MaxConnections = 500
	c.Auth.DefaultDomain = "localhost"
	c.Cluster.Enabled = true
	c.Cluster.Name = name
	c.Cluster.ClusterName = "demo"
	c.Cluster.KeysFile = filepath.Join(folder, "cluster.keys")
	c.Cluster.Gossip, c.Cluster.Stream = port("7946"), port("7947")
	c.Cluster.Join = join
	c.Cluster.Profile = "local"
	if o.gossipOnly {
		c.Cluster.Lanes = []string{config.LaneBroadcast}
	}
	return c
}

// run starts serving on all nodes, until stop is called. The returned context ends when ctx ends or
// when a node fails.
func (d *demo) run(ctx context.Context) (context.Context, context.CancelFunc) {
	watched, fail := context.WithCancelCause(ctx)
	for _, s := range d.all() {
		// The nodes continue after the end of ctx, because the probe still needs them to clean up.
		serving, end := context.WithCancel(context.WithoutCancel(ctx))
		s.end, s.done = end, make(chan struct{})
		go func() {
			defer close(s.done)
			s.err = s.Run(serving, nil)
			if s.err != nil {
				fail(s.err)
			}
		}()
	}
	return watched, func() { fail(nil) }
}

// stop stops the nodes one after the other, beginning with the last. Before that it silences their
// logs, since each node would report that others have left.
func (d *demo) stop() error {
	var errs []error
	for _, s := range d.all() {
		s.level.Set(zerolog.LevelFatalValue)
	}
	for _, s := range slices.Backward(d.all()) {
		s.end()
		<-s.done
		errs = append(errs, s.err, s.Close())
	}
	return errors.Join(errs...)
}

// awaitStreams waits until each node can reach all others, by streams if it has them.
func (d *demo) awaitStreams(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, joinTime, fmt.Errorf("the nodes did not find each other within %v", joinTime))
	defer cancel()
	for range pause.Ticks(ctx, 20*time.Millisecond) {
		if d.connected() {
			return nil
		}
	}
	return context.Cause(ctx)
}

func (d *demo) connected() bool {
	for _, s := range d.servers {
		if len(s.Member().Peers().Others()) != len(d.servers)-1 {
			return false
		}
		for _, p := range s.Member().Stats().Peers {
			if !p.Connected || !p.Receiving {
				return false
			}
		}
	}
	return true
}
