//go:build linux

package install

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/testhost"
)

const (
	podNetwork = "10.244.0.0/24"
	pauseImage = "registry.example.org/pause:1"
	busybox    = "/opt/starling-tests/containers/bin/busybox"
)

// A kubernetes is a whole cluster on one machine. It changes the network, the firewall and system
// directories, and leaves its containers running, so it needs scripts/isolate.
type kubernetes struct {
	*apiServer
	t       *testing.T
	address string // of the machine
	dir     string // has mounts, so scripts/isolate removes it
}

// startKubernetes starts a cluster that has these image archives, and the namespace mail.
func startKubernetes(t *testing.T, address string, images ...string) *kubernetes {
	t.Helper()
	dir, err := os.MkdirTemp("", "kubernetes")
	e2e.Must(t, err)
	k := &kubernetes{apiServer: startAPIServer(t), t: t, address: address, dir: dir}
	k.startContainerd(append(images, k.writePauseImage()))
	k.start(e2e.Conda(t, "kube-controller-manager"), "--kubeconfig", k.kubeconfig, "--leader-elect=false", "--secure-port=0",
		"--node-monitor-grace-period=5m")
	k.start(e2e.Conda(t, "kube-scheduler"), "--kubeconfig", k.kubeconfig, "--leader-elect=false", "--secure-port=0")
	k.startKubelet()
	k.start(e2e.Conda(t, "kube-proxy"), "--kubeconfig", k.kubeconfig, "--cluster-cidr", podNetwork,
		"--conntrack-max-per-core=0", "--oom-score-adj=0")
	k.start("coredns", "-conf", e2e.WriteFile(t, dir, "Corefile",
		fmt.Sprintf(".:53 {\nbind %s\nkubernetes cluster.local {\nkubeconfig %s test\n}\n}\n", address, k.kubeconfig)))
	k.addVolumes(3)
	k.must(t, "/api/v1/namespaces", "metadata: {name: mail, labels: {pod-security.kubernetes.io/enforce: restricted}}")
	k.await(t, "/api/v1/nodes/kubelet")
	k.kubectl("wait", "--for=condition=Ready", "--timeout=5m", "node/kubelet")
	return k
}

// start runs a daemon until the end of the test.
func (k *kubernetes) start(program string, args ...string) {
	k.t.Helper()
	p, err := testhost.Start(k.t.Context(), nil, program, args...)
	e2e.Must(k.t, err)
	k.t.Cleanup(func() {
		p.Kill()
		if k.t.Failed() {
			log := p.Log()
			k.t.Logf("%s:\n%s", program, log[max(0, len(log)-3000):])
		}
	})
}

func (k *kubernetes) startContainerd(images []string) {
	e2e.Must(k.t, os.MkdirAll("/etc/cni/net.d", 0o755))
	e2e.WriteFile(k.t, "/etc/cni/net.d", "pods.conflist", fmt.Sprintf(`{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
	"type": "bridge", "isGateway": true, "hairpinMode": true,
	"ipam": {"type": "host-local", "subnet": %q, "routes": [{"dst": "0.0.0.0/0"}]}}]}`, podNetwork))
	k.start("containerd", "--config", e2e.WriteFile(k.t, k.dir, "containerd.toml", fmt.Sprintf(`version = 2
root = "%s/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = %q
cni.bin_dir = "/usr/lib/cni"
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
`, k.dir, pauseImage)))
	slowly(k.t, e2e.Soon, func() error { return exec.Command("ctr", "version").Run() })
	for _, image := range images {
		e2e.Run(k.t, "ctr", "--namespace=k8s.io", "images", "import", image)
	}
}

func (k *kubernetes) startKubelet() {
	var files syscall.Rlimit
	e2e.Must(k.t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	settings := e2e.WriteFile(k.t, k.dir, "kubelet.yaml", fmt.Sprintf(`apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDomain: cluster.local
clusterDNS: [%s]
resolvConf: ""
# The kubelet must accept this machine as it is.
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
maxOpenFiles: %d
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
`, k.address, files.Max))
	k.start(e2e.Conda(k.t, "kubelet"), "--kubeconfig", k.kubeconfig, "--config", settings, "--node-ip", k.address,
		"--root-dir", filepath.Join(k.dir, "kubelet"), "--cert-dir", filepath.Join(k.dir, "certificates"))
}

// addVolumes adds local volumes of the default storage class.
func (k *kubernetes) addVolumes(count int) {
	k.must(k.t, "/apis/storage.k8s.io/v1/storageclasses", `
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer`)
	for i := range count {
		path, err := os.MkdirTemp(k.dir, "volume")
		e2e.Must(k.t, err)
		k.must(k.t, "/api/v1/persistentvolumes", fmt.Sprintf(`
metadata: {name: volume-%d}
spec:
  storageClassName: local
  capacity: {storage: 5Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %q}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}`, i, path))
	}
}

// writePauseImage returns the archive of an image that only sleeps. It holds the namespaces of each pod.
func (k *kubernetes) writePauseImage() string {
	program, err := os.ReadFile(busybox)
	e2e.Must(k.t, err)
	layer := k.archive(map[string]string{"busybox": string(program)})
	return e2e.WriteFile(k.t, k.dir, "pause.tar", k.archive(map[string]string{
		"layer.tar":     layer,
		"manifest.json": fmt.Sprintf(`[{"RepoTags": [%q], "Config": "config.json", "Layers": ["layer.tar"]}]`, pauseImage),
		"config.json": fmt.Sprintf(`{"os": "linux", "architecture": %q, "config": {"Entrypoint": ["/busybox", "sleep", "1d"]},
"rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256([]byte(layer))),
	}))
}

// archive returns a tar file with these executable files.
func (k *kubernetes) archive(files map[string]string) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for name, content := range files {
		e2e.Must(k.t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))}))
		_, err := w.Write([]byte(content))
		e2e.Must(k.t, err)
	}
	e2e.Must(k.t, w.Close())
	return b.String()
}

// kubectl runs a command in the namespace mail, and returns its output.
func (k *kubernetes) kubectl(args ...string) string {
	k.t.Helper()
	options := []string{"--kubeconfig", k.kubeconfig, "--cache-dir", k.dir, "--namespace=mail"}
	return strings.TrimSpace(e2e.Run(k.t, "kubectl", append(options, args...)...))
}

// field returns the value of a JSONPath in an object.
func (k *kubernetes) field(object, path string) string {
	k.t.Helper()
	return k.kubectl("get", object, "--output=jsonpath={"+path+"}")
}
