//go:build linux

package install

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	keys "github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/netproxy"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestRealKubelet installs the image and the chart on a real kubelet, as proxies with 150 idle clients
// and two writers. No acknowledged mail may be lost and no notification missed, through rollouts, a
// failed upgrade, a hanging pod and a rollback. Run it by `make test-kubelet`.
func TestRealKubelet(t *testing.T) {
	address := os.Getenv("STARLING_ISOLATED")
	if address == "" {
		t.Skip("runs only in scripts/isolate: make test-kubelet")
	}
	const idlers = 150
	d := newDeployment(t, address, idlers)
	d.helm("install", "")
	d.awaitRollout()
	e2e.WantOutput(t, d.kubectl("exec", "mail-starling-0", "--", "imapd", "reload"), "is reloaded")
	if limit := d.metric(0, "go_gc_gomemlimit_bytes"); limit != (512<<20)/5*4 {
		t.Errorf("with a limit of 512 MiB, Go's is %d bytes", limit)
	}
	a := newAudience(t, d, d.roots, idlers)

	const working = "server.greeting = 'second'\n"
	byDefault := a.step("rollout", func() {
		d.helm("upgrade", working)
		d.awaitRollout()
	})
	a.step("failed upgrade", func() {
		d.helm("upgrade", working+"imap.max_conections = 5000\n")
		d.kubectl("wait", "--timeout=5m", "pod/mail-starling-2", "--for=jsonpath={.status.containerStatuses[0].lastState.terminated.exitCode}=1")
	})
	a.expectCrash(d.anyPod)
	a.step("an old pod hangs, and restarts", d.hang)
	a.expectCrash(nil)
	a.step("rollback", func() {
		e2e.Run(t, e2e.Conda(t, "helm"), "rollback", "mail", "--namespace=mail", "--kubeconfig", d.kubeconfig)
		d.awaitRollout()
	})

	// The chart's default for cluster.rebalance rests on this comparison.
	d.rebalances = true
	a.step("turn on rebalancing", func() {
		d.helm("upgrade", working+"cluster.rebalance = true\n")
		d.awaitRollout()
	})
	withRebalancing := a.step("rollout with rebalancing", func() {
		d.kubectl("rollout", "restart", "statefulset/mail-starling")
		d.awaitRollout()
	})
	if !slices.ContainsFunc(a.acknowledged(0), func(subject string) bool { return strings.HasPrefix(subject, "writer 1") }) {
		t.Error("no mail was accepted by LMTP")
	}
	if byDefault >= withRebalancing {
		t.Errorf("a rollout causes %d reconnections by default, and only %d with rebalancing", byDefault, withRebalancing)
	}
	configs := strings.Fields(d.kubectl("get", "configmaps", "--selector=app.kubernetes.io/name=starling", "--output=name"))
	if len(configs) != 3 {
		t.Errorf("want the release's ConfigMap and those of the last two configurations, got %v", configs)
	}
}

// A deployment is the chart's release on a real kubelet. Clients reach it through kube-proxy.
type deployment struct {
	*kubernetes
	image, configuration string
	roots                *x509.CertPool
	imaps, lmtp          string // addresses of the Services
	anyPod               *pod   // stands for all pods: clients cannot know theirs
	rebalances           bool
}

// newDeployment starts Kubernetes and a backend with the users of so many idle clients.
func newDeployment(t *testing.T, address string, idlers int) *deployment {
	suffix := "-image-" + runtime.GOARCH + ".tar"
	archives, err := filepath.Glob(filepath.Join(os.Getenv("STARLING_PACKAGES"), "starling-*"+suffix))
	if err != nil || len(archives) != 1 {
		t.Fatalf("images in STARLING_PACKAGES: %q, %v", archives, err)
	}
	d := &deployment{
		kubernetes: startKubernetes(t, address, archives[0]),
		image:      strings.Replace(strings.TrimSuffix(filepath.Base(archives[0]), suffix), "-", ":", 1),
		roots:      x509.NewCertPool(),
		anyPod:     &pod{name: "a pod"},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(d.kubectl("get", "events,pods"))
		}
	})

	backend := e2e.StartNode(t, node.Settings{"auth": {"argon2_memory": "8KiB", "argon2_time": 1}, "imap": {"max_per_address": 100_000}})
	e2e.Administer(t, backend, tenants(idlers), "user", "import", "-")
	expose := func(addr string) string {
		relay, err := netproxy.Listen(address, addr, netproxy.Faults{})
		e2e.Must(t, err)
		t.Cleanup(func() { relay.Close() })
		return relay.Addr()
	}
	d.configuration = fmt.Sprintf(`imap.max_per_address = 100000
lmtp.trusted = [%q]
upstream = [{ name = 'mail', address = %q, lmtp = %q, users = ['*'], tls = 'none', plaintext = true }]
`, podNetwork, expose(backend.IMAP), expose(backend.LMTP))

	cert, key, err := testhost.SelfSigned(t.TempDir())
	e2e.Must(t, err)
	text, err := os.ReadFile(cert)
	e2e.Must(t, err)
	d.roots.AppendCertsFromPEM(text)
	d.kubectl("create", "secret", "tls", "mail-starling-tls", "--cert", cert, "--key", key)
	d.kubectl("create", "secret", "generic", "mail-starling", "--from-literal=cluster.keys="+keys.NewKey().String())
	return d
}

// helm installs or upgrades the release, with further settings.
func (d *deployment) helm(command, settings string) {
	d.t.Helper()
	out, err := helm(d.t, command, settings+d.configuration, "--kubeconfig", d.kubeconfig,
		"--set", "image="+d.image+",resources.requests.cpu=100m,resources.limits.memory=512Mi")
	if err != nil {
		d.t.Fatalf("%v\n%s", err, out)
	}
	if command == "install" {
		d.imaps = d.field("service/mail-starling", ".spec.clusterIP") + ":993"
		d.lmtp = d.field("service/mail-starling-internal", ".spec.clusterIP") + ":24"
	}
}

func (d *deployment) awaitRollout() {
	d.t.Helper()
	d.kubectl("rollout", "status", "--timeout=6m", "statefulset/mail-starling")
}

// hang freezes the first pod, and waits until the kubelet has restarted it and it is ready.
func (d *deployment) hang() {
	const first = "pod/mail-starling-0"
	container := strings.TrimPrefix(d.field(first, ".status.containerStatuses[0].containerID"), "containerd://")
	began := time.Now()
	e2e.Run(d.t, "ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGSTOP", container)
	// With the pod's own grace period, it would take four minutes.
	d.kubectl("wait", "--timeout=150s", first, "--for=jsonpath={.status.containerStatuses[0].restartCount}=1")
	d.t.Logf("the hanging pod was restarted after %.0f s", time.Since(began).Seconds())
	d.kubectl("wait", "--timeout=2m", first, "--for=condition=Ready")
}

// metric returns the sum of a metric's series on the pod with this ordinal.
func (d *deployment) metric(ordinal int, name string) (sum int) {
	d.t.Helper()
	var p struct{ Status struct{ PodIP string } }
	e2e.Must(d.t, json.Unmarshal(d.must(d.t, fmt.Sprint("/api/v1/namespaces/mail/pods/mail-starling-", ordinal), ""), &p))
	metrics := e2e.MetricsOf(d.t, p.Status.PodIP+":8993")
	for _, series := range regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (\S+)$`).FindAllStringSubmatch(metrics, -1) {
		value, err := strconv.ParseFloat(series[1], 64)
		e2e.Must(d.t, err)
		sum += int(value)
	}
	return sum
}

func (d *deployment) dialIMAP(ctx context.Context, _ int) (net.Conn, *pod, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", d.imaps)
	return nc, d.anyPod, err
}

func (d *deployment) lmtpAddress() string { return d.lmtp }

// spread asks the pods. Without rebalancing, the load may be uneven, and a pod may be down.
func (d *deployment) spread([]*pod) (load []int) {
	if !d.rebalances {
		return nil
	}
	for ordinal := range 3 {
		load = append(load, d.metric(ordinal, "starling_imap_connections"))
	}
	return load
}
