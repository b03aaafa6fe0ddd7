//go:build linux

package install

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/netns"
	"github.com/starling-mail/starling/e2e/testhost"
	wait "github.com/starling-mail/starling/internal/base/pause"
)

// A podSpec has the fields of a pod that a kubelet obeys.
type podSpec struct {
	Grace    int `yaml:"terminationGracePeriodSeconds"`
	Security struct {
		User  int `yaml:"runAsUser"`
		Group int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []struct {
		Args []string
		Env  []struct {
			Name string
			From struct {
				Field map[string]string `yaml:"fieldRef"`
			} `yaml:"valueFrom"`
		}
		Ports []struct {
			Name   string
			Number int `yaml:"containerPort"`
		}
		Readiness struct {
			Get struct{ Path, Port string } `yaml:"httpGet"`
		} `yaml:"readinessProbe"`
		Mounts []struct {
			Name     string
			Path     string `yaml:"mountPath"`
			ReadOnly bool   `yaml:"readOnly"`
		} `yaml:"volumeMounts"`
	}
}

// A kubelet runs the pods of the chart's StatefulSet as processes. Each has a host name, a new
// address, a read-only root with only imapd and libraries, empty directories for data, and no
// capabilities. A hosts file is the headless Service, and readiness probes fill the other Services.
type kubelet struct {
	t        *testing.T
	spec     podSpec
	name     string // of the StatefulSet
	headless string // the host name of its Service
	root     string
	volumes  string           // has a directory for each read-only volume
	free     []*netns.Machine // addresses that no pod has had

	mu   sync.Mutex
	pods []*pod // by ordinal; only the test's goroutine changes it
	turn int
}

type pod struct {
	*testhost.Process
	name, addr string
	ready      atomic.Bool
}

// newKubelet prepares the pods of rendered objects. The files are the content of the Secrets, as in
// "tls/tls.crt".
func newKubelet(t *testing.T, net *netns.Network, objects map[string]manifest, files map[string]string) *kubelet {
	t.Helper()
	k := &kubelet{t: t, spec: objects["StatefulSet"].Spec.Template.Spec, name: objects["StatefulSet"].Metadata.Name,
		headless: objects["Service"].Metadata.Name + ".mail.svc", root: t.TempDir(), volumes: t.TempDir(), free: net.Machines}
	files["config/config.toml"] = objects["ConfigMap"].Data["config.toml"]
	var err error
	for path, text := range files {
		volume, name := filepath.Split(filepath.Join(k.volumes, path))
		file := filepath.Join(volume, "..data", name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o440),
			os.Chown(file, 0, k.spec.Security.Group), os.Symlink("..data/"+name, volume+name))
	}
	folders := []string{"etc", "proc", "usr/bin", "usr/lib", "usr/lib64"}
	for _, m := range k.spec.Containers[0].Mounts {
		folders = append(folders, m.Path)
	}
	for _, folder := range folders {
		err = errors.Join(err, os.MkdirAll(filepath.Join(k.root, folder), 0o755))
	}
	err = errors.Join(err, os.Chmod(k.root, 0o755), os.Symlink("usr/lib", k.root+"/lib"), os.Symlink("usr/lib64", k.root+"/lib64"),
		os.WriteFile(k.root+"/usr/bin/imapd", nil, 0o755), os.WriteFile(k.root+"/etc/nsswitch.conf", []byte("hosts: files\n"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// start starts the pod with this ordinal. It does not wait until the pod is ready.
func (k *kubelet) start(ordinal int) {
	k.t.Helper()
	machine, c := k.free[0], k.spec.Containers[0]
	k.free = k.free[1:]
	p := &pod{name: fmt.Sprint(k.name, "-", ordinal), addr: machine.Addr}
	script := fmt.Sprintf(`set -e; hostname %s; root=%q
readable() { mount --bind "$1" "$root$2"; mount -o remount,bind,ro "$root$2"; }
readable "$root" ""; readable %q /usr/bin/imapd; readable /usr/lib /usr/lib
if [ -d /usr/lib64 ]; then readable /usr/lib64 /usr/lib64; fi
mount -t proc proc "$root/proc"
`, p.name, k.root, e2e.Binary)
	for _, m := range c.Mounts {
		if m.ReadOnly {
			script += fmt.Sprintf("readable %q %s\n", filepath.Join(k.volumes, m.Name), m.Path)
		} else {
			script += fmt.Sprintf("mount -t tmpfs -o gid=%d,mode=2775 tmpfs \"$root\"%s\n", k.spec.Security.Group, m.Path)
		}
	}
	script += `exec env -i PATH="$PATH"`
	for _, v := range c.Env {
		script += " " + v.Name + "=" + map[string]string{"status.podIP": p.addr}[v.From.Field["fieldPath"]]
	}
	script += fmt.Sprintf(` setpriv --no-new-privs chroot --userspec=%d:%d "$root" /usr/bin/imapd %s`, k.spec.Security.User, k.spec.Security.Group, strings.Join(c.Args, " "))

	k.mu.Lock()
	if ordinal == len(k.pods) {
		k.pods = append(k.pods, nil)
	}
	k.pods[ordinal] = p
	k.mu.Unlock()
	k.publish()
	command := append(machine.Enter(), "unshare", "--mount", "--uts", "sh", "-c", script)
	var err error
	if p.Process, err = testhost.Start(k.t.Context(), []testhost.Endpoint{{Network: "tcp", Addr: k.address(p, c.Readiness.Get.Port)}}, command[0], command[1:]...); err != nil {
		k.t.Fatal(err)
	}
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID())); !strings.Contains(string(status), "CapPrm:\t0000000000000000") {
		k.t.Errorf("%s has capabilities: %v\n%s", p.name, err, status)
	}
	var probing sync.WaitGroup
	probing.Go(func() {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 3 * time.Second}
		for range wait.Ticks(k.t.Context(), 500*time.Millisecond) {
			resp, err := client.Get("http://" + k.address(p, c.Readiness.Get.Port) + c.Readiness.Get.Path)
			if p.ready.Store(err == nil && resp.StatusCode == http.StatusOK); err == nil {
				resp.Body.Close()
			} else if errors.Is(err, syscall.ECONNREFUSED) {
				return
			}
		}
	})
	k.t.Cleanup(func() {
		p.Kill()
		probing.Wait()
		if log := p.Log(); k.t.Failed() || strings.Contains(log, "read-only file system") || strings.Contains(log, "permission denied") {
			log = strings.Join(slices.DeleteFunc(strings.Split(log, "\n"), func(line string) bool { return strings.Contains(line, `"session"`) }), "\n")
			k.t.Errorf("log of %s at %s:\n%s", p.name, p.addr, log[max(0, len(log)-6000):])
		}
	})
}

// publish gives the headless Service the addresses of all pods, ready or not.
func (k *kubelet) publish() {
	var hosts string
	for _, p := range k.pods {
		hosts += p.addr + " " + k.headless + "\n"
	}
	file := k.root + "/etc/hosts"
	if err := errors.Join(os.WriteFile(file+".new", []byte(hosts), 0o644), os.Rename(file+".new", file)); err != nil {
		k.t.Fatal(err)
	}
}

// address returns the address of a named port.
func (k *kubelet) address(p *pod, port string) string {
	for _, have := range k.spec.Containers[0].Ports {
		if have.Name == port {
			return fmt.Sprint(p.addr, ":", have.Number)
		}
	}
	return ""
}

// next returns the next ready pod in turn, as kube-proxy does, or nil.
func (k *kubelet) next() *pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for range k.pods {
		k.turn++
		if p := k.pods[k.turn%len(k.pods)]; p.ready.Load() {
			return p
		}
	}
	return nil
}

// stop sends SIGTERM to pods, all at once, and waits for their end.
func (k *kubelet) stop(pods ...*pod) {
	var stopping sync.WaitGroup
	for _, p := range pods {
		stopping.Go(func() {
			if err := p.Stop(time.Duration(k.spec.Grace) * time.Second); err != nil {
				k.t.Error(err)
			}
		})
	}
	stopping.Wait()
}

// scale starts or stops the last pods, all at once (podManagementPolicy Parallel).
func (k *kubelet) scale(replicas int) {
	k.t.Helper()
	for len(k.pods) < replicas {
		k.start(len(k.pods))
	}
	k.stop(k.pods[replicas:]...)
	k.mu.Lock()
	k.pods = k.pods[:replicas]
	k.mu.Unlock()
	k.publish()
	k.awaitReady()
}

// roll replaces the pods one after the other, beginning with the last.
func (k *kubelet) roll() {
	k.t.Helper()
	for i, p := range slices.Backward(k.pods) {
		k.stop(p)
		k.start(i)
		k.awaitReady()
	}
}

// awaitReady waits until all pods are ready, and have streams to each other.
func (k *kubelet) awaitReady() {
	k.t.Helper()
	for _, p := range k.pods {
		slowly(k.t, e2e.Soon, func() error {
			if !p.ready.Load() {
				return fmt.Errorf("%s is not ready", p.name)
			}
			out, err := k.exec(p, "", "cluster", "members")
			if err == nil && strings.Count(out, "out+in") != len(k.pods)-1 {
				err = fmt.Errorf("%s has the members\n%s", p.name, out)
			}
			return err
		})
	}
}

// exec runs imapd in a pod, as kubectl exec does.
func (k *kubelet) exec(p *pod, stdin string, args ...string) (string, error) {
	environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID()))
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(k.t.Context(), "nsenter", append([]string{"--target", fmt.Sprint(p.PID()), "--mount", "--uts", "--net", "--root", "--wd",
		"--setuid", fmt.Sprint(k.spec.Security.User), "--setgid", fmt.Sprint(k.spec.Security.Group), "/usr/bin/imapd"}, args...)...)
	cmd.Env, cmd.Stdin = strings.Split(strings.TrimSuffix(string(environment), "\x00"), "\x00"), strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("imapd %v: %w\n%s", args, err, out)
	}
	return string(out), err
}
