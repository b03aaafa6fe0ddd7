//go:build linux

package install

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/internal/config"
)

const (
	chart = "../packaging/helm/starling"
	// The least that config must have for each way to run.
	withS3   = "[store.s3]\nendpoint = '127.0.0.1:1'\nbucket = 'mail'\naccess_key = 'a'\nsecret_key = 's'\n"
	withPool = "auth.default_domain = 'example.org'\n[[upstream]]\nname = 'pool'\nservers = ['127.0.0.1:1']\nusers = ['*']\n"

	withConsole = "console.listen = ':8443'\n"
	// Large messages on a volume, and the values that mount it.
	withBlobs   = "store.postgres.blobs = '/blobs/mail'\n"
	mountBlobs  = "volumeMounts[0].name=blobs,volumeMounts[0].mountPath=/blobs"
	sharedBlobs = mountBlobs + ",podSpec.volumes[0].name=blobs,podSpec.volumes[0].persistentVolumeClaim.claimName=blobs"
)

// helm runs a command for the release mail, with this config.toml. Only the arguments can name a
// cluster.
func helm(t *testing.T, command, configuration string, args ...string) (string, error) {
	t.Helper()
	return helmWith(t, chart, command, configuration, args...)
}

// helmWith is helm for the chart in another directory.
func helmWith(t *testing.T, directory, command, configuration string, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), e2e.Conda(t, "helm"), append([]string{command, "mail", directory, "--namespace", "mail",
		"--set", "image=starling:test", "--set-file", "config=" + e2e.WriteFile(t, dir, "config.toml", configuration)}, args...)...)
	cmd.Env = []string{"HOME=" + dir, "KUBECONFIG=" + e2e.WriteFile(t, dir, "kubeconfig", "")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// A manifest is a rendered object, with the fields that the tests read.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		ClusterIP string `yaml:"clusterIP"`
		Template  struct{ Spec podSpec }
	}
}

// render returns the chart's objects by their kinds. The Service is the headless one.
func render(t *testing.T, configuration string, args ...string) map[string]manifest {
	t.Helper()
	out, err := helm(t, "template", configuration, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	all := make(map[string]manifest)
	for documents := yaml.NewDecoder(strings.NewReader(out)); ; {
		var m manifest
		if err := documents.Decode(&m); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		if m.Kind != "Service" || m.Spec.ClusterIP == "None" {
			all[m.Kind] = m
		}
	}
}

// TestChartConfiguration: the chart chooses store, voters and mode, and config overrides its choices.
func TestChartConfiguration(t *testing.T) {
	t.Parallel()
	const proxy = "[[upstream]]\nname = 'one'\naddress = '127.0.0.1:1'\nusers = ['*']\n"
	for _, c := range []struct{ config, set, want string }{
		{withS3, "replicas=9", "postgres [] broadcast false [imap imaps]"},
		{withS3, "replicas=10", "postgres [] interest false [imap imaps]"},
		{withS3, "autoscaling.maxReplicas=12,service.ports.imap=null", "postgres [] interest true [imaps]"},
		{"cluster.rebalance = true\nlmtp.trusted = ['10.0.0.0/8']\nsasl.trusted = ['10.0.0.0/8']\n" + withS3,
			"service.proxyFrom={10.0.0.0/8}", "postgres [] broadcast true [imap+PROXY imaps+PROXY lmtp sasl]"},
		{proxy + "pop3 = ':995'\n", "replicas=1,service.ports.pop3s=995", "none [] broadcast false [imap imaps pop3s]"},
		{withS3, "service.ports.managesieve=4190,service.ports.pop3s=995", "postgres [] broadcast false [imap imaps managesieve pop3s]"},
		{withBlobs, sharedBlobs, "postgres [] broadcast false [imap imaps]"},
		{withPool, "replicas=5", "none [mail-starling-0 mail-starling-1 mail-starling-2] broadcast false [imap imaps]"},
		{"director.voters = ['mail-starling-0']\n" + withPool, "replicas=1", "none [mail-starling-0] broadcast false [imap imaps]"},
	} {
		text := render(t, c.config, "--set", c.set)["ConfigMap"].Data["config.toml"]
		text = strings.NewReplacer("env:POD_IP", "127.0.0.1", "file:/secrets/dsn", "postgres://127.0.0.1:1/mail").Replace(text)
		got, err := config.Parse("config.toml", []byte(text))
		if err != nil {
			t.Errorf("%s: %v", c.set, err)
			continue
		}
		var listeners []string
		for _, l := range got.Listen {
			listeners = append(listeners, l.Protocol+strings.Repeat("+PROXY", len(l.ProxyFrom)))
		}
		if got := fmt.Sprintf("%s %v %s %v %v", got.Store.Kind, got.Director.Voters, got.Cluster.Mode, got.Cluster.Rebalance, listeners); got != c.want {
			t.Errorf("%s: %s, want %s", c.set, got, c.want)
		}
	}
	for _, c := range []struct{ config, set, want string }{
		{"# empty", "replicas=3", "needs an [[upstream]], or [store.s3]"},
		{"[store", "replicas=3", "config: toml"},
		{"store.kind = 'sqlite'", "replicas=3", "cannot share the embedded store"},
		{"cluster.name = 'n1'\n" + withS3, "replicas=3", "the chart sets cluster.name"},
		{withS3 + "[[listen]]\naddress = ':143'", "replicas=3", "the chart writes [[listen]]"},
		{withPool, "replicas=2", "needs three nodes"},
		{withS3, "replica=3", "replica"},
		{withS3, "replicas=null", "replicas"},
		{"server.shutdown_timeout = 'env:T'\n" + withS3, "replicas=3", "as a duration"},
		{withS3, "tls.issuerRef.name=letsencrypt", "tls.dnsNames"},
		{withS3, "autoscaling.maxReplicas=2", "autoscaling.maxReplicas"},
		{withS3, "autoscaling.maxReplicas=2,replicas=0", "autoscaling needs at least 1"},
		{"admin.trusted = ['10.9.9.9/32']\n" + withS3, "replicas=3", "the chart sets admin.trusted"},
		{"[upstream]\nname = 'one'", "replicas=3", "double brackets"},
		{withPool + withS3, "replicas=3", "remove [store.s3]"},
		{withS3, "podSpec.volumes[0].name=tls", "the chart uses the name tls"},
		{withS3, "service.annotations.x=true", "want string"},
		{withS3, "prometheus.labels.x=1", "want string"},
		{withS3, "data.size=5GB", "5GB"},
		{withS3, "service.ports.imap=993", "the same port"},
		{withS3, "service.ports.submission=587", "only a proxy"},
		{"sieve.before = '/rules/before.sieve'\n" + withS3, "sieve.before=keep;", "remove sieve.before"},
		{withS3, "service.proxyFrom={10.0.0.1}", "prefix length"},
		{withS3, "service.type=NodePort,service.loadBalancerClass=x", "needs service.type=LoadBalancer"},
		{withS3, "service.loadBalancerSourceRanges={10.0.0.1}", "loadBalancerSourceRanges"},
		{withS3, "service.type=ClusterIP,service.nodePorts.imap=30143", "needs service.type=NodePort"},
		{withS3, "service.nodePorts.pop3=30110", "no such port"},
		{withS3, "consoleService.type=LoadBalancer", "console.listen"},
		{withConsole + withS3, "consoleService.nodePort=30443", "needs consoleService.type"},
		{withS3, "env[0].name=POD_IP", "the chart sets POD_IP"},
		{withS3, `podLabels.app\.kubernetes\.io/name=x`, "podLabels: the chart sets"},
		{withS3, "podAnnotations.checksum/config=x", "podAnnotations: the chart sets"},
		{withS3, mountBlobs, "no volume blobs"},
		{withS3, "volumeMounts[0].name=tmp,volumeMounts[0].mountPath=/tls/", "mounted already"},
		{withBlobs, "replicas=3", "all pods share"},
		{withBlobs, mountBlobs + ",podSpec.volumes[0].name=blobs,podSpec.volumes[0].emptyDir.medium=Memory", "all pods share"},
		{withBlobs, sharedBlobs + ",volumeMounts[0].readOnly=true", "all pods share"},
		{withBlobs, sharedBlobs + ",volumeMounts[0].mountPath=/blo", "all pods share"},
		{withBlobs + withPool, sharedBlobs, "remove store.postgres.blobs"},
	} {
		if out, err := helm(t, "template", c.config, "--set", c.set); err == nil || !strings.Contains(out, c.want) {
			t.Errorf("%s with %q: %v, want %q:\n%.300s", c.set, c.config, err, c.want, out)
		}
	}
}

// TestChartLint: lint only mentions the failures of templates, so the schema demands the values.
func TestChartLint(t *testing.T) {
	t.Parallel()
	config := "config=" + e2e.WriteFile(t, t.TempDir(), "config.toml", withS3)
	for want, args := range map[string][]string{
		"/image":   {"--set-file", config},
		"/config":  {"--set", "image=starling:test"},
		"0 chart(": {"--set-file", config, "--set", "image=starling:test"},
	} {
		cmd := exec.CommandContext(t.Context(), e2e.Conda(t, "helm"), append([]string{"lint", "--strict", chart}, args...)...)
		cmd.Env = []string{"HOME=" + t.TempDir()}
		if out, err := cmd.CombinedOutput(); (err == nil) != (len(args) == 4) || !bytes.Contains(out, []byte(want)) {
			t.Errorf("%v: %v, want %q:\n%s", args, err, want, out)
		}
	}
}

// TestChartAdditions: values add to the pod and the Service, and remove nothing.
func TestChartAdditions(t *testing.T) {
	t.Parallel()
	out, err := helm(t, "template", "server.shutdown_timeout = '1m30s'\n"+withS3, "--set",
		"podSpec.volumes[0].name=extra,podSpec.containers[0].name=side,service.externalTrafficPolicy=Cluster,service.loadBalancerIP=192.0.2.1")
	for _, want := range []string{"name: extra", "name: side", "secretName: mail-starling-tls", "image: starling:test",
		"terminationGracePeriodSeconds: 235", "externalTrafficPolicy: Cluster", `loadBalancerIP: "192.0.2.1"`} {
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%v, want %q:\n%s", err, want, out)
		}
	}
}

// TestChartDisabled: the whole chart, and the Service for clients, can be left out.
func TestChartDisabled(t *testing.T) {
	t.Parallel()
	out, err := helm(t, "template", "", "--set", "enabled=false,image=,autoscaling.maxReplicas=5,prometheus.enabled=true")
	if err != nil || strings.Contains(out, "kind:") {
		t.Errorf("enabled=false: %v\n%s", err, out)
	}
	out, err = helm(t, "template", withS3, "--set", "service.enabled=false")
	if err != nil || strings.Contains(out, "LoadBalancer") || !strings.Contains(out, "clusterIP: None") {
		t.Errorf("service.enabled=false: %v\n%s", err, out)
	}
}

// TestChartInstalls installs the chart for both ways to run, and upgrades it. The API server must
// admit its pods at the Pod Security level restricted.
func TestChartInstalls(t *testing.T) {
	t.Parallel()
	s := startAPIServer(t)
	s.must(t, "/api/v1/namespaces", "metadata: {name: mail, labels: {pod-security.kubernetes.io/enforce: restricted}}")
	// These stand in for the definitions of cert-manager and the Prometheus Operator, and accept any field.
	for kind, group := range map[string]string{"Certificate": "cert-manager.io", "PodMonitor": "monitoring.coreos.com", "PrometheusRule": "monitoring.coreos.com"} {
		plural := strings.ToLower(kind) + "s"
		s.must(t, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(`metadata: {name: %[1]s.%[2]s}
spec: {group: %[2]s, scope: Namespaced, names: {plural: %[1]s, kind: %[3]s}, versions: [{name: v1, served: true, storage: true,
  schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}`, plural, group, kind))
		s.await(t, "/apis/"+group+"/v1/"+plural)
	}
	// admit creates a pod as the controller of the StatefulSet would.
	admit := func() error {
		var set struct {
			Spec struct {
				Template             struct{ Spec map[string]any }
				VolumeClaimTemplates []struct{ Metadata struct{ Name string } }
			}
		}
		if err := json.Unmarshal(s.must(t, statefulSetPath, ""), &set); err != nil {
			t.Fatal(err)
		}
		spec := set.Spec.Template.Spec
		for _, claim := range set.Spec.VolumeClaimTemplates {
			spec["volumes"] = append(spec["volumes"].([]any), map[string]any{"name": claim.Metadata.Name, "persistentVolumeClaim": map[string]any{"claimName": "data-0"}})
		}
		pod, _ := json.Marshal(map[string]any{"metadata": map[string]any{"name": "mail-starling-0"}, "spec": spec})
		_, err := s.request("/api/v1/namespaces/mail/pods?dryRun=All&fieldValidation=Strict", string(pod))
		return err
	}
	apply := func(command, configuration string, args ...string) {
		t.Helper()
		if out, err := helm(t, command, configuration, append(args, "--kubeconfig", s.kubeconfig)...); err != nil || strings.Contains(out, "Warning") {
			t.Fatalf("%v\n%s", err, out)
		}
	}

	apply("install", "lmtp.trusted = ['10.0.0.0/8']\n"+withS3, "--set-file", "prometheus.alerts=../packaging/prometheus/alerts.yml",
		"--set", "autoscaling.maxReplicas=12,prometheus.enabled=true,prometheus.labels.release=p,service.proxyFrom={10.0.0.0/8}",
		"--set", "tls.issuerRef.name=letsencrypt,tls.dnsNames={mail.example.org},podSpec.nodeSelector.disk=fast")
	if err := admit(); err != nil {
		t.Error(err)
	}
	for path, want := range map[string]string{
		"/apis/autoscaling/v2/namespaces/mail/horizontalpodautoscalers":  `"maxReplicas":12`,
		"/apis/apps/v1/namespaces/mail/statefulsets":                     `"spec":{"replicas":3`,
		"/apis/policy/v1/namespaces/mail/poddisruptionbudgets":           `"maxUnavailable":1`,
		"/apis/cert-manager.io/v1/namespaces/mail/certificates":          `"secretName":"mail-starling-tls"`,
		"/apis/monitoring.coreos.com/v1/namespaces/mail/podmonitors":     `"release":"p"`,
		"/apis/monitoring.coreos.com/v1/namespaces/mail/prometheusrules": `{{ $labels.instance }} does not answer`,
		"/api/v1/namespaces/mail/services":                               `"targetPort":"lmtp"`,
	} {
		if got := s.must(t, path, ""); !bytes.Contains(got, []byte(want)) {
			t.Errorf("%s lacks %s:\n%.2000s", path, want, got)
		}
	}

	// Random node ports begin at 30086, so this one is free.
	apply("upgrade", withConsole+withBlobs, "--set", sharedBlobs,
		"--set", "env[0].name=DSN,env[0].valueFrom.secretKeyRef.name=db-app,env[0].valueFrom.secretKeyRef.key=uri",
		"--set", "envFrom[0].secretRef.name=more,podLabels.team=post,podAnnotations.backup=never",
		"--set", "service.ipFamilyPolicy=PreferDualStack,service.nodePorts.imaps=30043,service.loadBalancerSourceRanges={192.0.2.0/24}",
		"--set", "service.affinitySeconds=300",
		"--set", "consoleService.type=LoadBalancer,consoleService.loadBalancerClass=example.org/inner")
	if err := admit(); err != nil {
		t.Error(err)
	}
	for path, wants := range map[string][]string{
		statefulSetPath: {`"key":"uri"`, `"secretRef":{"name":"more"}`, `"mountPath":"/blobs"`, `"team":"post"`, `"backup":"never"`},
		"/api/v1/namespaces/mail/services/mail-starling":         {`"nodePort":30043`, `"PreferDualStack"`, `["192.0.2.0/24"]`, `"timeoutSeconds":300`},
		"/api/v1/namespaces/mail/services/mail-starling-console": {`"targetPort":8443`, `"example.org/inner"`, `"externalTrafficPolicy":"Local"`},
	} {
		got := s.must(t, path, "")
		for _, want := range wants {
			if !bytes.Contains(got, []byte(want)) {
				t.Errorf("%s lacks %s:\n%.2000s", path, want, got)
			}
		}
	}

	apply("upgrade", withPool, "--set", "replicas=6")
	if err := admit(); err != nil {
		t.Error(err)
	}
	helm(t, "upgrade", withPool, "--set", "podSpec.hostPID=true", "--kubeconfig", s.kubeconfig)
	if err := admit(); err == nil || !strings.Contains(err.Error(), "violates PodSecurity") {
		t.Errorf("the namespace does not enforce its level: %v", err)
	}
}

// TestChartSiteRules: the pods get the values sieve.before and sieve.after as files, which their configuration names.
func TestChartSiteRules(t *testing.T) {
	t.Parallel()
	const rules = "# Grüße <&>\r\nif size :over 10M {\n\tdiscard;\n}\n"
	file := e2e.WriteFile(t, t.TempDir(), "rules.sieve", rules)
	for key, other := range map[string]string{"before": "after", "after": "before"} {
		files := render(t, "sieve.smtp = 'postfix:25'\n"+withS3, "--set-file", "sieve."+key+"="+file)["ConfigMap"].Data
		if files[key+".sieve"] != rules || strings.Contains(files["config.toml"], other+".sieve") {
			t.Errorf("with sieve.%s, the files are %q", key, files)
		}
		e2e.WantOutput(t, files["config.toml"], key+` = "/etc/imapd/`+key+`.sieve"`, `smtp = "postfix:25"`)
	}
}

// TestCompose: Compose, Starling and HAProxy accept the files in packaging/compose, and these agree
// on ports and addresses, also with the lines that turn on filters.
func TestCompose(t *testing.T) {
	t.Parallel()
	const folder = "../packaging/compose/"
	checkCompose(t, folder)

	withFilters := t.TempDir() + "/"
	e2e.Must(t, os.CopyFS(withFilters, os.DirFS(folder)))
	e2e.Run(t, "sed", "-i", "s/^#sieve //", withFilters+"compose.yaml", withFilters+"imapd/config.toml")
	if c := checkCompose(t, withFilters); c.Sieve.SMTP == "" || len(c.Listen) != 4 {
		t.Errorf("with filters: %+v, %+v", c.Sieve, c.Listen)
	}
}

func checkCompose(t *testing.T, folder string) *config.Config {
	cmd := exec.CommandContext(t.Context(), e2e.Conda(t, "docker-compose"), "--file", folder+"compose.yaml", "config", "--format", "json")
	cmd.Env = []string{"HOME=" + t.TempDir(), "STARLING_IMAGE=starling:test"}
	out, err := cmd.CombinedOutput()
	var project struct {
		Services map[string]struct {
			Hostname string
			Grace    string `json:"stop_grace_period"`
			Ports    []struct{ Target int }
			Networks map[string]struct {
				Address string `json:"ipv4_address"`
			}
		}
	}
	if err := errors.Join(err, json.Unmarshal(out, &project)); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	text, err := os.ReadFile(folder + "imapd/config.toml")
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Parse("config.toml", bytes.ReplaceAll(text, []byte("file:/secrets/dsn"), []byte("postgres://127.0.0.1:1/mail")))
	if err != nil {
		t.Fatal(err)
	}
	balancing, err := os.ReadFile(folder + "haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	haproxy := project.Services["haproxy"]
	for _, l := range c.Listen {
		trusted, header := c.LMTP.Trusted, ""
		if l.Protocol != config.ProtocolLMTP {
			trusted, header = l.ProxyFrom, " send-proxy-v2"
		}
		published := slices.ContainsFunc(haproxy.Ports, func(p struct{ Target int }) bool { return fmt.Sprint(":", p.Target) == l.Address })
		if !published || fmt.Sprint(trusted) != "["+haproxy.Networks["default"].Address+"/32]" {
			t.Errorf("%s trusts %v, and HAProxy is %+v", l.Protocol, trusted, haproxy)
		}
		for _, name := range c.Cluster.Join {
			if line := fmt.Sprintf("server %[1]s %[1]s%s%s\n", name, l.Address, header); !bytes.Contains(balancing, []byte(line)) {
				t.Errorf("haproxy.cfg lacks %q", line)
			}
		}
	}
	for _, name := range c.Cluster.Join {
		n := project.Services[name]
		if grace, _ := time.ParseDuration(n.Grace); n.Hostname != name || grace < c.Server.DrainOnStop+c.Server.GracePeriod+c.Server.ShutdownTimeout {
			t.Errorf("%s: %+v", name, n)
		}
	}
	e2e.Need(t, "haproxy")
	// Without the engine's name server, the nodes' names must not be looked up.
	offline := strings.NewReplacer("parse-resolv-conf", "nameserver none 127.0.0.1:1", "libc,none", "none").Replace(string(balancing))
	e2e.Run(t, "haproxy", "-c", "-f", e2e.WriteFile(t, t.TempDir(), "haproxy.cfg", offline))
	return c
}
