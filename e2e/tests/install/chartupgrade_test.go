//go:build linux

package install

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
)

const (
	statefulSetPath = "/apis/apps/v1/namespaces/mail/statefulsets/mail-starling"
	configMapsPath  = "/api/v1/namespaces/mail/configmaps"
)

// A chartRelease is the chart's release on an API server.
type chartRelease struct {
	*apiServer
	t *testing.T
}

// upgrade upgrades the release, and checks the number of replicas afterwards.
func (r chartRelease) upgrade(values string, want int, args ...string) {
	r.t.Helper()
	out, err := helm(r.t, "upgrade", withPool, append(args, "--set", values, "--kubeconfig", r.kubeconfig)...)
	if err != nil {
		r.t.Fatalf("%s: %v\n%s", values, err, out)
	}
	var set struct{ Spec struct{ Replicas int } }
	if err := json.Unmarshal(r.must(r.t, statefulSetPath, ""), &set); err != nil {
		r.t.Fatal(err)
	}
	if set.Spec.Replicas != want {
		r.t.Fatalf("%s: %d replicas, want %d", values, set.Spec.Replicas, want)
	}
}

// refuse checks that an upgrade fails with a message, and has not changed the configuration.
func (r chartRelease) refuse(values, want string) {
	r.t.Helper()
	const change = "server.log_level = 'debug'\n"
	out, err := helm(r.t, "upgrade", change+withPool, "--set", values, "--kubeconfig", r.kubeconfig)
	if err == nil || !strings.Contains(out, want) {
		r.t.Fatalf("%s: %v, want %q:\n%s", values, err, want, out)
	}
	if strings.Contains(string(r.must(r.t, configMapsPath, "")), "log_level") {
		r.t.Fatalf("%s: a part of the refused upgrade was applied", values)
	}
}

// change acts as a controller or as kubectl.
func (r chartRelease) change(method, path, body string) {
	r.t.Helper()
	if _, err := r.send(method, path, body); err != nil {
		r.t.Fatal(err)
	}
}

// scale sets the number of replicas as the autoscaler and `kubectl scale` do.
func (r chartRelease) scale(replicas int) {
	r.t.Helper()
	r.change(http.MethodPatch, statefulSetPath+"/scale", fmt.Sprintf(`{"spec": {"replicas": %d}}`, replicas))
}

// TestChartUpgrades begins with the released chart. No upgrade scales down unless replicas was
// lowered, and changes that Kubernetes cannot make fail before anything is applied.
func TestChartUpgrades(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	r := chartRelease{startAPIServer(t), t}
	r.must(t, "/api/v1/namespaces", "metadata: {name: mail}")
	released := filepath.Join(e2e.ReleasedSource(t, "ac222cb2"), "packaging/helm/starling")
	out, err := helmWith(t, released, "install", withPool, "--set", "replicas=5", "--kubeconfig", r.kubeconfig)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	// With this flag, the defaults of newer values are missing.
	r.upgrade("drainSeconds=60", 5, "--reuse-values")
	r.upgrade("replicas=4", 4)

	r.upgrade("autoscaling.maxReplicas=9", 4)
	r.scale(7)
	r.upgrade("autoscaling.maxReplicas=9,drainSeconds=60", 7)
	r.upgrade("autoscaling.maxReplicas=9,autoscaling.omitReplicas=true", 7)

	r.refuse("autoscaling.maxReplicas=9,data.size=10Gi", "--cascade=orphan")
	r.refuse("autoscaling.maxReplicas=9,data.size=", "data.size")
	r.refuse("autoscaling.maxReplicas=9,data.storageClassName=fast", "data.storageClassName")
	r.refuse("autoscaling.maxReplicas=9,service.loadBalancerClass=example.org/other", "delete service")
	r.refuse("autoscaling.maxReplicas=9,service.ipFamilies={IPv6}", "the first family")
	r.upgrade("autoscaling.maxReplicas=9,data.size=5120Mi,service.ipFamilies={IPv4}", 7)
	// The remedy. No garbage collector runs here, so a plain deletion stands for --cascade=orphan.
	for _, pod := range []string{"mail-starling-0", "mail-starling-6", "other-9"} {
		r.must(t, "/api/v1/namespaces/mail/pods", "{metadata: {name: "+pod+"}, spec: {containers: [{name: c, image: i}]}}")
	}
	r.change(http.MethodDelete, statefulSetPath, "")
	r.upgrade("autoscaling.maxReplicas=9,data.size=1.5Gi", 7)

	r.refuse("data.size=1.5Gi", "from 7 pods to 3")
	r.upgrade("data.size=1.5Gi,replicas=7", 7)
	r.upgrade("data.size=1.5Gi", 3)
	r.scale(6)
	r.refuse("data.size=1.5Gi", "Set replicas=6")
	r.refuse("data.size=1.5Gi,replicas=4", "Set replicas=6")
	r.change(http.MethodDelete, statefulSetPath, "")
	r.refuse("data.size=2Gi", "from 7 pods to 3")
}

// TestChartKeepsMountedConfigurations: an upgrade neither changes nor deletes a ConfigMap that a pod
// mounts, also one of the released chart, and it deletes the others.
func TestChartKeepsMountedConfigurations(t *testing.T) {
	e2e.SkipIfShort(t)
	t.Parallel()
	r := chartRelease{startAPIServer(t), t}
	r.must(t, "/api/v1/namespaces", "metadata: {name: mail}")
	apply := func(directory, command, greeting string) {
		t.Helper()
		out, err := helmWith(t, directory, command, "server.greeting = '"+greeting+"'\n"+withPool, "--kubeconfig", r.kubeconfig)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	// startPod acts as the controller of the StatefulSet, and returns the pod's ConfigMap.
	startPod := func(name string) string {
		t.Helper()
		mounted := regexp.MustCompile(`"configMap":\{"name":"([^"]+)"`).FindSubmatch(r.must(t, statefulSetPath, ""))[1]
		r.must(t, "/api/v1/namespaces/mail/pods", fmt.Sprintf(
			"{metadata: {name: %s}, spec: {containers: [{name: c, image: i}], volumes: [{name: config, configMap: {name: %s}}]}}", name, mounted))
		return configMapsPath + "/" + string(mounted)
	}
	wantGreetings := func(path, want string) {
		t.Helper()
		got := regexp.MustCompile(`config-\d`).FindAllString(string(r.must(t, path, "")), -1)
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Fatalf("%s has %v, want %s", path, got, want)
		}
	}

	apply(filepath.Join(e2e.ReleasedSource(t, "909ac083"), "packaging/helm/starling"), "install", "config-1")
	first := startPod("mail-starling-0")
	apply(chart, "upgrade", "config-2")
	second := startPod("mail-starling-1")
	for _, greeting := range []string{"config-3", "config-4", "config-5"} {
		apply(chart, "upgrade", greeting)
	}
	wantGreetings(first, "config-1")
	wantGreetings(second, "config-2")
	wantGreetings(configMapsPath, "config-1 config-2 config-4 config-5")

	r.change(http.MethodDelete, "/api/v1/namespaces/mail/pods", "")
	apply(chart, "upgrade", "config-5")
	wantGreetings(configMapsPath, "config-5 config-5")
}

// TestChartWithoutCluster: a rendered manifest leaves the number of replicas to an autoscaler, since
// each sync would reset it.
func TestChartWithoutCluster(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]bool{
		"autoscaling.maxReplicas=9":                                false,
		"autoscaling.maxReplicas=9,autoscaling.omitReplicas=false": true,
		"autoscaling.maxReplicas=9,autoscaling.omitReplicas=true":  false,
		"autoscaling.omitReplicas=true":                            true,
	} {
		out, err := helm(t, "template", withPool, "--set", values)
		if err != nil || strings.Contains(out, "\n  replicas: 3\n") != want {
			t.Errorf("%s: %v, want replicas: %v\n%s", values, err, want, out)
		}
	}
}
