package monitor

import (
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

// TestAlertsFire: Prometheus evaluates the packaged rules on series that stay as they are.
func TestAlertsFire(t *testing.T) {
	testhost.NeedReal(t)
	rules, err := filepath.Abs(alertsFile)
	must(t, err)
	const usersFailing = `{instance="n1",kind="users_failing",subject="mail/a:993"}`
	tests := fmt.Sprintf("rule_files: [%q]\ntests:\n", rules)
	for _, test := range []struct {
		series []string // name and value
		alert  string
	}{
		{[]string{`starling_upstream_up{instance="n1",upstream="mail"}`, "0"}, "StarlingUpstreamDown"},
		{[]string{`starling_upstream_up{instance="n1",upstream="mail"}`, "1"}, ""},
		{[]string{`starling_problem{instance="n1",kind="upstream_unused",subject="mail"}`, "1"}, "StarlingUpstreamDown"},
		{[]string{`starling_problem{instance="n1",kind="stage_down",subject="imap tls"}`, "1"}, "StarlingStageDown"},
		{[]string{"starling_problem" + usersFailing, "1"}, "StarlingUsersFail"},
		{[]string{"starling_problem" + usersFailing, "1", "starling_problem_isolated" + usersFailing, "1"}, ""},
	} {
		tests += "- interval: 1m\n  input_series:\n"
		for i := 0; i < len(test.series); i += 2 {
			tests += fmt.Sprintf("  - {series: %q, values: %s+0x20}\n", test.series[i], test.series[i+1])
		}
		want := ""
		if test.alert != "" {
			want = fmt.Sprintf(`{labels: '{alertname="%s"}', value: 1}`, test.alert)
		}
		tests += `  promql_expr_test:
  - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [` + want + "]}\n"
	}
	runRuleTests(t, tests)
}

// TestAlertsKeepNamespace: the Prometheus Operator routes alerts by this label.
func TestAlertsKeepNamespace(t *testing.T) {
	testhost.NeedReal(t)
	rules, err := filepath.Abs(alertsFile)
	must(t, err)
	text, err := os.ReadFile(rules)
	must(t, err)
	const labels = `job="starling",namespace="mail",instance="n1"`
	series := []string{"up{" + labels + "}", "starling_upstream_up{" + labels + `,upstream="mail"}`}
	tests := fmt.Sprintf("rule_files: [%q]\ntests:\n- interval: 1m\n  input_series:\n", rules)
	for _, name := range series {
		tests += fmt.Sprintf("  - {series: %q, values: 0+0x70}\n", name)
	}
	tests += `  - {series: 'up{job="starling",namespace="gone"}', values: 1+0x30}` + "\n"
	series = []string{"starling_build_info{" + labels + "}", "starling_problem_escalated{" + labels + `,kind="disk_low",subject="s"}`}
	for _, kind := range regexp.MustCompile(`starling_problem\{kind="(\w+)"\}`).FindAllStringSubmatch(string(text), -1) {
		series = append(series, fmt.Sprintf(`starling_problem{%s,kind=%q,subject="s"}`, labels, kind[1]))
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(series))) {
		tests += fmt.Sprintf("  - {series: %q, values: 1+0x70}\n", name)
	}
	runRuleTests(t, tests+fmt.Sprintf(`  promql_expr_test:
  - {expr: 'ALERTS{namespace=""}', eval_time: 65m, exp_samples: []}
  - {expr: 'count(count by (alertname) (ALERTS))', eval_time: 65m, exp_samples: [{labels: '{}', value: %d}]}
`, strings.Count(string(text), "- alert: ")))
}

// TestAlertWithoutTargets: all pods of a namespace vanish after ten minutes.
func TestAlertWithoutTargets(t *testing.T) {
	testhost.NeedReal(t)
	rules, err := filepath.Abs(alertsFile)
	must(t, err)
	const (
		set   = `kube_statefulset_replicas{namespace="mail",statefulset="mail-starling"}`
		other = `up{job="starling",namespace="test",instance="n9"}`
		next  = `up{job="starling",namespace="mail",instance="n2"}`
	)
	tests := fmt.Sprintf("rule_files: [%q]\ntests:\n", rules)
	for _, test := range []struct {
		name, series, values string
		soon, later          int // alerts after 15 minutes, and after two hours
	}{
		{"pending", set, "3+0x120", 1, 1},
		{"uninstalled", set, "3+0x10 stale", 1, 0},
		{"scaled to zero", set, "3+0x10 0+0x110", 1, 0},
		{"another site runs", other, "1+0x120", 1, 0},
		{"replaced", next, "_x12 1+0x110", 0, 0},
	} {
		tests += fmt.Sprintf(`- name: %s
  interval: 1m
  input_series:
  - {series: 'up{job="starling",namespace="mail",instance="n1"}', values: 1+0x10 stale}
  - {series: %q, values: %s}
  promql_expr_test:
  - {expr: &firing 'count(ALERTS{alertstate="firing"}) or vector(0)', eval_time: 15m, exp_samples: [{labels: '{}', value: %d}]}
  - {expr: *firing, eval_time: 2h, exp_samples: [{labels: '{}', value: %d}]}
`, test.name, test.series, test.values, test.soon, test.later)
	}
	runRuleTests(t, tests)
}

func runRuleTests(t *testing.T, tests string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tests.yml")
	must(t, os.WriteFile(file, []byte(tests), 0o600))
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
