//go:build linux

package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/testhost"
)

// This file gives the manual's examples for other programs to these programs, unless another test
// runs them. No server is started.

const guides = "../docs/guides/"

func TestHAProxyExamples(t *testing.T) {
	e2e.Need(t, "haproxy")
	t.Parallel()
	dir := t.TempDir()
	cert, key, err := testhost.SelfSigned(dir)
	e2e.Must(t, err)
	e2e.Must(t, os.Rename(key, cert+".key")) // where HAProxy looks for it
	banned := e2e.WriteFile(t, dir, "banned", "203.0.113.7\n")
	here := strings.NewReplacer("/etc/haproxy/mail.pem", cert, "/etc/haproxy/banned", banned,
		"db1:", "127.0.0.1:", "db2:", "127.0.0.2:", "db3:", "127.0.0.3:")

	const page = guides + "load-balancer.md"
	balancer := e2e.BlockWith(t, page, "backend starling")
	defaults, _, _ := strings.Cut(balancer, "frontend")
	ban := e2e.BlockWith(t, page, "connection reject")
	for _, example := range []string{
		balancer,
		strings.Replace(balancer, "frontend imaps\n", "frontend imaps\n"+ban, 1),
		balancer + e2e.BlockWith(t, page, "stick-table"),
		defaults + e2e.BlockWith(t, page, "send-proxy-v2-ssl"),
		e2e.BlockWith(t, guides+"failover.md", "listen primary"),
	} {
		file := e2e.WriteFile(t, dir, "haproxy.cfg", here.Replace(example))
		e2e.Run(t, "haproxy", "-c", "-f", file)
	}
}

func TestNginxExample(t *testing.T) {
	e2e.Need(t, "nginx")
	t.Parallel()
	dir := t.TempDir()
	location := e2e.BlockWith(t, guides+"console.md", "proxy_pass")
	server := "server {\nlisten unix:" + filepath.Join(dir, "socket") + ";\n" + location + "}\n"
	text := "pid nginx.pid;\nevents {}\nhttp {\naccess_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path temp;\n" // nginx creates these directories even for a check
	}
	file := e2e.WriteFile(t, dir, "nginx.conf", text+server+"}\n")
	e2e.Run(t, "nginx", "-t", "-e", "stderr", "-p", dir, "-c", file)
}

func TestPrometheusExample(t *testing.T) {
	e2e.Need(t, "promtool")
	t.Parallel()
	dir := t.TempDir()
	rules, err := os.ReadFile("../packaging/prometheus/alerts.yml")
	e2e.Must(t, err)
	e2e.WriteFile(t, dir, "alerts.yml", string(rules))
	file := e2e.WriteFile(t, dir, "prometheus.yml", e2e.BlockWith(t, guides+"monitoring.md", "scrape_configs"))
	e2e.Run(t, "promtool", "check", "config", file)
}

func TestChartValuesExample(t *testing.T) {
	t.Parallel()
	const page = guides + "kubernetes.md"
	values := e2e.WriteFile(t, t.TempDir(), "values.yaml", e2e.BlockWith(t, page, "secretKeyRef"))
	out, err := helm(t, "template", e2e.BlockWith(t, page, "env:DSN"), "--values", values)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	e2e.WantOutput(t, out, "name: mail-db-app", "claimName: mail-blobs", "mountPath: /blobs")
}

func TestComposeExample(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	original := e2e.WriteFile(t, dir, "compose.yaml", "services: {mailserver: {image: mailserver}}\n")
	changes := e2e.WriteFile(t, dir, "changes.yaml", e2e.BlockWith(t, guides+"docker-mailserver.md", "services:"))
	cmd := exec.CommandContext(t.Context(), e2e.Conda(t, "docker-compose"), "--file", original, "--file", changes, "config")
	cmd.Env = []string{"HOME=" + dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	e2e.WantOutput(t, string(out), "host_ip: 127.0.0.1", "gateway: 172.30.0.1")
}

func TestMailcowPortsExample(t *testing.T) {
	e2e.Need(t, "php")
	t.Parallel()
	settings := e2e.BlockWith(t, guides+"mailcow.md", "$autodiscover_config")
	out := e2e.Run(t, "php", "-r", settings+"echo json_encode($autodiscover_config);")
	e2e.WantOutput(t, out, `{"imap":{"port":993,"tlsport":143}}`)
}

// unpacked returns a path below the directory of a package that is not installed, but only unpacked.
func unpacked(t *testing.T, path string) string {
	t.Helper()
	testhost.NeedReal(t)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run scripts/install-test-packages", err)
	}
	return path
}

func TestFail2banExamples(t *testing.T) {
	t.Parallel()
	root := unpacked(t, "/opt/starling-tests/fail2ban")
	dir := filepath.Join(t.TempDir(), "fail2ban")
	e2e.Must(t, os.CopyFS(dir, os.DirFS(root+"/etc/fail2ban")))
	const page = "../docs/reference/logs.md"
	e2e.WriteFile(t, dir, "filter.d/starling.conf", e2e.BlockWith(t, page, "[Definition]"))
	e2e.WriteFile(t, dir, "jail.d/starling.conf", e2e.BlockWith(t, page, "[starling]"))
	e2e.WriteFile(t, dir, "jail.d/mailserver.conf", e2e.BlockWith(t, guides+"docker-mailserver.md", "ignoreip"))
	e2e.WriteFile(t, dir, "jail.local", "[sshd]\nenabled = false\n") // Debian enables it

	cmd := exec.CommandContext(t.Context(), root+"/usr/bin/fail2ban-client", "-c", dir, "-d") // only prints the settings
	cmd.Env = append(os.Environ(), "PYTHONPATH="+root+"/usr/lib/python3/dist-packages")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	e2e.WantOutput(t, string(out), "['start', 'starling']", "'maxretry', 10", "_SYSTEMD_UNIT=imapd.service", "'172.30.0.1'")
}
