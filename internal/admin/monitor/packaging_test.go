package monitor

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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

// TestPackagedQueries: Prometheus accepts the alert rules, and the queries of the dashboard.
func TestPackagedQueries(t *testing.T) {
	testhost.NeedReal(t)
	text, err := os.ReadFile(dashboardFile)
	must(t, err)
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	must(t, json.Unmarshal(text, &dashboard))
	// promtool checks only rules, so the test turns each query of the dashboard into a rule.
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, p := range dashboard.Panels {
		for k, target := range p.Targets {
			query := strings.ReplaceAll(target.Expr, "$__rate_interval", "5m")
			rules += "  - record: panel" + strconv.Itoa(i) + "_" + strconv.Itoa(k) + "\n    expr: " + strconv.Quote(query) + "\n"
		}
	}
	queries := filepath.Join(t.TempDir(), "queries.yml")
	must(t, os.WriteFile(queries, []byte(rules), 0o600))
	if out, err := exec.Command("promtool", "check", "rules", alertsFile, queries).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
