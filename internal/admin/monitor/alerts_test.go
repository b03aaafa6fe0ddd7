package monitor

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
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
	file := filepath.Join(t.TempDir(), "tests.yml")
	must(t, os.WriteFile(file, []byte(tests), 0o600))
	if out, err := exec.Command("promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
