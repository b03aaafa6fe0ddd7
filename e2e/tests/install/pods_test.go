//go:build linux

package install

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	keys "github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/s3test"
	"github.com/starling-mail/starling/e2e/testhost"
	wait "github.com/starling-mail/starling/internal/base/pause"
)

// TestPods runs the chart's pods while clients idle and write. No acknowledged mail may be lost and
// no notification missed; after each step the load must be even, and clients must leave slowly.
// STARLING_PODS is the number of idle clients for a run with the chart's own times.
func TestPods(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	e2e.Conda(t, "helm")
	idlers, _ := strconv.Atoi(os.Getenv("STARLING_PODS"))
	full, settings := idlers > 0, "auth.argon2_memory = '8KiB'\nauth.argon2_time = 1\ncluster.rebalance = true\n"
	if !full {
		// A lower rate leaves room for a machine that stalls. Four nodes must still share it.
		idlers, settings = 90, settings+"server.drain_delay = '2s'\nserver.drain_group = 20\ndirector.lease = '5s'\n"
	}
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		net, _ := e2e.SpotsApart(t, 9)
		objects, err := s3test.Start()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { objects.Close() })
		db := e2e.StartPostgres(t, "max_connections=200")
		k, roots := deploy(t, net, settings+fmt.Sprintf(`lmtp.trusted = ['%s/32']
store.s3 = { endpoint = %q, bucket = %q, region = 'us-east-1', access_key = %q, secret_key = 'file:/secrets/s3', tls = false, path_style = true }
`, net.Outside(), reach(t, net, objects.Endpoint), objects.Bucket, objects.AccessKey), map[string]string{
			"secrets/s3": objects.SecretKey, "secrets/dsn": strings.Replace(db.URL("postgres"), db.Addr(), reach(t, net, db.Addr()), 1)})
		if _, err := k.exec(k.pods[0], tenants(idlers), "user", "import", "-"); err != nil {
			t.Fatal(err)
		}
		a := newAudience(t, k, roots, idlers)
		a.step("3 to 6", func() { k.scale(6) })
		a.step("6 to 2", func() { k.scale(2) })
		a.step("rolling replacement", k.roll)
		a.crash(k)
	})
	t.Run("pool", func(t *testing.T) {
		t.Parallel()
		net, _ := e2e.SpotsApart(t, 10)
		server := e2e.StartNode(t, node.Settings{"auth": {"argon2_memory": "8KiB", "argon2_time": 1}, "imap": {"max_per_address": 100_000}})
		if _, err := server.Run(t.Context(), tenants(idlers), "user", "import", "-"); err != nil {
			t.Fatal(err)
		}
		k, roots := deploy(t, net, settings+fmt.Sprintf(`auth.default_domain = 'example.org'
upstream = [{ name = 'pool', servers = [%q], users = ['*'], tls = 'none', plaintext = true }]
`, reach(t, net, server.IMAP)), map[string]string{})
		a := newAudience(t, k, roots, idlers)
		if full {
			a.step("3 to 6", func() { k.scale(6) })
			a.step("6 to 3", func() { k.scale(3) })
		}
		a.step("rolling replacement", k.roll)
		if full {
			a.crash(k)
		}
	})
}

// reach returns the address at which the machines of a network reach a server on loopback.
func reach(t *testing.T, net *netns.Network, addr string) string {
	t.Helper()
	r, err := netproxy.Listen(net.Outside(), addr, netproxy.Faults{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r.Addr()
}

// deploy renders the chart, and starts three pods. It also returns their certificate.
func deploy(t *testing.T, net *netns.Network, configuration string, secrets map[string]string) (*kubelet, *x509.CertPool) {
	t.Helper()
	certFile, keyFile, err := testhost.SelfSigned(t.TempDir())
	cert, certErr := os.ReadFile(certFile)
	key, keyErr := os.ReadFile(keyFile)
	if err := errors.Join(err, certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	secrets["tls/tls.crt"], secrets["tls/tls.key"], secrets["secrets/cluster.keys"] = string(cert), string(key), keys.NewKey().String()
	k := newKubelet(t, net, render(t, configuration, "--set", "service.proxyFrom={"+net.Outside()+"/32}"), secrets)
	k.scale(3)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	return k, roots
}

// devices is the number of idle clients of one user.
const devices = 10

func tenant(i int) string { return fmt.Sprintf("user%d@example.org", i) }

// tenants returns the users of so many idle clients, as CSV.
func tenants(idlers int) string {
	list := "name,password\n"
	for i := range (idlers + devices - 1) / devices {
		list += tenant(i) + "," + e2e.Password + "\n"
	}
	return list
}

// services are the ways by which clients reach the pods.
type services interface {
	// dialIMAP returns a connection for a user that awaits the TLS handshake, and its pod.
	dialIMAP(ctx context.Context, user int) (net.Conn, *pod, error)
	// lmtpAddress is empty if no pod takes mail by LMTP now.
	lmtpAddress() string
	// spread returns the number of clients on each pod, or nil if they need not be even. at has the
	// pod of each idle client.
	spread(at []*pod) []int
}

// dialIMAP connects to the next pod, as a load balancer with the PROXY protocol does.
func (k *kubelet) dialIMAP(ctx context.Context, user int) (net.Conn, *pod, error) {
	p := k.next()
	if p == nil {
		return nil, nil, errors.New("no pod is ready")
	}
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", k.address(p, "imaps"))
	if err != nil {
		return nil, nil, err
	}
	fmt.Fprintf(nc, "PROXY TCP4 127.1.%d.%d %s 40000 993\r\n", user/256, user%256, p.addr)
	return nc, p, nil
}

func (k *kubelet) lmtpAddress() string {
	p := k.next()
	if p == nil {
		return ""
	}
	return k.address(p, "lmtp")
}

func (k *kubelet) spread(at []*pod) (load []int) {
	for _, p := range k.pods {
		load = append(load, len(slices.DeleteFunc(slices.Clone(at), func(other *pod) bool { return other != p })))
	}
	return load
}

// An audience is idle clients and writers, which connect by the Services, and again when their
// connection ends.
type audience struct {
	t        *testing.T
	services services
	tls      *tls.Config
	writing  sync.RWMutex // a writer holds it for reading

	mu      sync.Mutex
	at      []*pod           // for each idle client; nil while it connects
	exists  []int            // the number of messages that each idle client knows
	written map[int][]string // acknowledged subjects by user
	left    []time.Time      // when idle clients lost their connections during this step
	stall   time.Duration    // the longest time in this step for which the machine did not run the test
	crashed *pod             // need not say BYE
}

func newAudience(t *testing.T, s services, roots *x509.CertPool, idlers int) *audience {
	a := &audience{t: t, services: s, tls: &tls.Config{RootCAs: roots, ServerName: "localhost"}, at: make([]*pod, idlers), exists: make([]int, idlers), written: make(map[int][]string)}
	ctx := t.Context()
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	const retry = 100 * time.Millisecond
	repeat := func(after time.Duration, f func()) {
		clients.Go(func() {
			for d := after; wait.Sleep(ctx, d) == nil; d = retry {
				f()
			}
		})
	}
	awake := time.Now()
	repeat(0, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.stall, awake = max(a.stall, time.Since(awake)-retry), time.Now()
	})
	for i := range idlers {
		repeat(time.Duration(i)*10*time.Millisecond, func() { a.idle(ctx, i) })
	}
	for w := range 2 {
		n := 0
		repeat(0, func() {
			n++
			a.write(ctx, n%(idlers/devices), fmt.Sprintf("writer %d mail %d", w, n), w == 1, n%7 == 0)
		})
	}
	a.step("start", func() {})
	return a
}

// login connects a user to a pod.
func (a *audience) login(ctx context.Context, user int) (*e2e.Raw, *pod, error) {
	nc, p, err := a.services.dialIMAP(ctx, user)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { nc.Close() })
	secure := tls.Client(nc, a.tls)
	c := e2e.NewRaw(secure)
	_, err = c.Try(fmt.Sprintf("LOGIN %q %q", tenant(user), e2e.Password))
	return c, p, err
}

// idle is one connection of an idle client.
func (a *audience) idle(ctx context.Context, i int) {
	connection, end := context.WithCancel(ctx)
	defer end()
	c, p, err := a.login(connection, i/devices)
	var lines []string
	if err == nil {
		lines, err = c.Try("SELECT INBOX")
	}
	if err != nil {
		return
	}
	note := func(line string) {
		a.mu.Lock()
		defer a.mu.Unlock()
		if n, ok := strings.CutSuffix(line, " EXISTS"); ok {
			a.at[i] = p
			a.exists[i], _ = strconv.Atoi(n[2:])
		}
	}
	for _, line := range lines {
		note(line)
	}
	c.Conn.SetDeadline(time.Time{})
	io.WriteString(c.Conn, "i IDLE\r\n")
	var line string
	for err == nil && !strings.HasPrefix(line, "* BYE") {
		line, err = c.Response()
		note(line)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at[i], a.left = nil, append(a.left, time.Now())
	if err != nil && ctx.Err() == nil && p != a.crashed {
		a.t.Errorf("%s has ended a connection without BYE: %v", p.name, err)
	}
}

// write stores one mail, by LMTP if the pods have it. A large one goes to the object store.
func (a *audience) write(ctx context.Context, user int, subject string, lmtp, large bool) {
	a.writing.RLock()
	defer a.writing.RUnlock()
	ctx, end := context.WithCancel(ctx)
	defer end()
	text := e2e.Mail(subject)
	if large {
		data := make([]byte, 100<<10)
		rand.Read(data)
		text = e2e.WithAttachment(subject, data)
	}
	var err error
	address := a.services.lmtpAddress()
	if lmtp && address != "" {
		var l *e2e.LMTPClient
		if l, err = e2e.DialLMTP(address); err == nil {
			defer l.Close()
			err = errors.Join(l.Say(250, "MAIL FROM:<>"), l.Say(250, "RCPT TO:<"+tenant(user)+">"), l.Say(354, "DATA"), l.Say(250, text+"."))
		}
	} else {
		var c *e2e.Raw
		if c, _, err = a.login(ctx, user); err == nil {
			_, err = c.Try(fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text))
		}
	}
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.written[user] = append(a.written[user], subject)
	}
}

// step changes the pods, waits until the load is even, and checks mail and notifications. It
// returns the number of reconnections.
func (a *audience) step(name string, change func()) int {
	a.t.Helper()
	began := time.Now()
	change()
	changed := time.Since(began)
	var load []int
	slowly(a.t, e2e.TestTimeout, func() (err error) {
		load, err = a.load()
		return err
	})
	even := time.Since(began)
	a.mu.Lock()
	left, stall, peak := a.left, a.stall, 0
	a.left, a.stall = nil, 0
	a.mu.Unlock()
	for i, at := range left {
		first, _ := slices.BinarySearchFunc(left, at.Add(-time.Second), time.Time.Compare)
		peak = max(peak, i+1-first)
	}
	// After a stall, clients notice at once all that the nodes have sent meanwhile.
	if float64(peak) > 50*(1+stall.Seconds()) && a.crashed == nil {
		a.t.Errorf("%s: %d reconnections in one second, with stalls of up to %v", name, peak, stall)
	}
	mails := a.audit()
	a.t.Logf("%s: took %.1f s, settled after %.0f s %v, %d reconnections, at most %d a second, %d mails so far",
		name, changed.Seconds(), even.Seconds(), load, len(left), peak, mails)
	return len(left)
}

// expectCrash allows a pod to end connections without BYE, and all at once. nil allows it to none.
func (a *audience) expectCrash(p *pod) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.crashed = p
}

// crash kills a pod, which returns at once at another address.
func (a *audience) crash(k *kubelet) {
	a.step("kill -9", func() {
		a.expectCrash(k.pods[0])
		k.pods[0].Kill()
		k.start(0)
		k.awaitReady()
	})
}

// load returns the clients of each pod, and an error unless all are connected, and the pods are within
// a fifth of the mean. The nodes also count the two writers.
func (a *audience) load() ([]int, error) {
	a.mu.Lock()
	at := slices.Clone(a.at)
	a.mu.Unlock()
	if slices.Contains(at, nil) {
		return nil, errors.New("some clients are not connected")
	}
	load := a.services.spread(at)
	connected := 0
	for _, n := range load {
		connected += n
		mean := len(at) / len(load)
		if max(n-mean, mean-n) > mean/5+2 {
			return load, fmt.Errorf("the pods have %v clients", load)
		}
	}
	if load != nil && connected < len(at) {
		return load, fmt.Errorf("the pods have only %v clients", load)
	}
	return load, nil
}

// acknowledged returns the subjects of a user's mails.
func (a *audience) acknowledged(user int) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.written[user])
}

// audit stops the writers, and reads all mail. Each idle client must come to know it, without a
// command. The result is the number of acknowledged mails.
func (a *audience) audit() (mails int) {
	a.t.Helper()
	a.writing.Lock()
	defer a.writing.Unlock()
	for user := range len(a.at) / devices {
		var stored []string
		slowly(a.t, e2e.Soon, func() error {
			ctx, end := context.WithCancel(a.t.Context())
			defer end()
			c, _, err := a.login(ctx, user)
			if err == nil {
				_, err = c.Try("EXAMINE INBOX")
			}
			if err == nil {
				stored, err = c.Try("UID FETCH 1:* BODY.PEEK[]")
			}
			return err
		})
		for _, subject := range a.written[user] {
			if mails++; !slices.ContainsFunc(stored, func(m string) bool { return strings.Contains(m, "Subject: "+subject+"\r\n") }) {
				a.t.Errorf("%q was acknowledged but is lost", subject)
			}
		}
		slowly(a.t, e2e.Soon, func() error {
			a.mu.Lock()
			defer a.mu.Unlock()
			if known := a.exists[user*devices:][:devices]; slices.Min(known) != len(stored) || slices.Max(known) != len(stored) {
				return fmt.Errorf("%s has %d messages, and the idle clients know %v", tenant(user), len(stored), known)
			}
			return nil
		})
	}
	return mails
}
