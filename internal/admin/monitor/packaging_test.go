package monitor

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
)

const (
	alertsFile    = "../../../packaging/prometheus/alerts.yml"
	dashboardFile = "../../../packaging/prometheus/dashboard.json"
)

// TestPackagedMetrics: the metrics in the alert rules and in the dashboard exist.
func TestPackagedMetrics(t *testing.T) {
	known, _ := families(t)
	for _, file := range []string{alertsFile, dashboardFile} {
		text, err := os.ReadFile(file)
		must(t, err)
		names := regexp.MustCompile(`starling_\w+`).FindAllString(string(text), -1)
		if len(names) == 0 {
			t.Errorf("%s names no metric", file)
		}
		for _, name := range names {
			histogram := strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")
			if !slices.Contains(known, name) && !slices.Contains(known, histogram) {
				t.Errorf("%s has %s, but the server has no such metric", file, name)
			}
		}
	}
}

// A panelQuery is one query of the dashboard.
type panelQuery struct{ panel, expr string }

// dashboardQueries returns the queries with all nodes of a site chosen.
func dashboardQueries(t *testing.T, namespace, release string) (list []panelQuery) {
	t.Helper()
	text, err := os.ReadFile(dashboardFile)
	must(t, err)
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must(t, json.Unmarshal(text, &dashboard))
	variables := strings.NewReplacer("$__rate_interval", "5m", "$namespace", namespace, "$release", release, "$node", ".*")
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			list = append(list, panelQuery{p.Title, variables.Replace(target.Expr)})
		}
	}
	return list
}

// TestPackagedQueries: Prometheus accepts the alert rules, and the queries of the dashboard.
func TestPackagedQueries(t *testing.T) {
	testhost.NeedReal(t)
	// promtool checks only rules, so the test turns each query of the dashboard into a rule.
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, query := range dashboardQueries(t, "mail", "starling") {
		rules += fmt.Sprintf("  - record: query%d\n    expr: %q\n", i, query.expr)
	}
	queries := filepath.Join(t.TempDir(), "queries.yml")
	must(t, os.WriteFile(queries, []byte(rules), 0o600))
	if out, err := exec.Command("promtool", "check", "rules", alertsFile, queries).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestEachQueryChoosesTheSite: a metric without these labels would sum all releases.
func TestEachQueryChoosesTheSite(t *testing.T) {
	selectors := regexp.MustCompile(`(starling|process)_\w+(\{[^}]*\})?`)
	for _, query := range dashboardQueries(t, "NAMESPACE", "RELEASE") {
		for _, selector := range selectors.FindAllString(query.expr, -1) {
			ofAnyProgram := strings.HasPrefix(selector, "process_") && !strings.Contains(selector, `job="starling"`)
			if ofAnyProgram || !strings.Contains(selector, "NAMESPACE") || !strings.Contains(selector, "RELEASE") {
				t.Errorf("%s: %s", query.panel, selector)
			}
		}
	}
}

// TestPanels: the dashboard shows one site with its nodes' names, with or without Kubernetes.
func TestPanels(t *testing.T) {
	testhost.NeedReal(t)
	tests := "tests:\n"
	for _, site := range []struct {
		namespace, release, node string
		targets                  []string // only the first one belongs to the site
	}{
		{"", "", "n1:8993", []string{`instance="n1:8993"`}},
		{"mail", "starling", "starling-0", []string{
			`instance="10.244.0.2:8993",namespace="mail",pod="starling-0"`,
			`instance="10.244.0.3:8993",namespace="mail",pod="starling-2-0"`,
			`instance="10.244.0.4:8993",namespace="test",pod="starling-0"`,
		}},
	} {
		tests += "- interval: 1m\n  input_series:\n"
		tests += `  - {series: 'process_open_fds{job="prometheus",instance="p:9090"}', values: 9+0x5}` + "\n"
		for _, target := range site.targets {
			for _, metric := range []string{"starling_build_info{", "process_open_fds{", `starling_imap_command_seconds_count{result="ok",`} {
				tests += fmt.Sprintf("  - {series: %q, values: 1+0x5}\n", metric+`job="starling",`+target+"}")
			}
		}
		samples := map[string]string{
			"Nodes":                  `{labels: '{}', value: 1}`,
			"Open files":             fmt.Sprintf(`{labels: '{node=%q}', value: 1}`, site.node),
			"Error rate of commands": `{labels: '{}', value: 0}`,
		}
		tests += "  promql_expr_test:\n"
		for _, query := range dashboardQueries(t, site.namespace, site.release) {
			if sample, ok := samples[query.panel]; ok {
				tests += fmt.Sprintf("  - {expr: %q, eval_time: 5m, exp_samples: [%s]}\n", "sum by (node) ("+query.expr+")", sample)
				delete(samples, query.panel)
			}
		}
		if len(samples) > 0 {
			t.Errorf("the dashboard lacks the panels %v", samples)
		}
	}
	runRuleTests(t, tests)
}
