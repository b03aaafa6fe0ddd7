package status

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachKindHasAClass(t *testing.T) {
	declared := regexp.MustCompile(`Kind = "(\w+)"`).FindAllStringSubmatch(read(t, "kinds.go")+read(t, "reported.go"), -1)
	if len(declared) != len(classes) {
		t.Errorf("%d kinds, but %d classes", len(declared), len(classes))
	}
	for _, m := range declared {
		if rank(Kind(m[1])) == len(classes) {
			t.Errorf("%s has no class", m[1])
		}
	}
}

func TestEachKindHasASection(t *testing.T) {
	page := strings.ToLower(read(t, "../../"+manual))
	page = strings.NewReplacer("`[[", "", "]]`", "").Replace(page) // as in the anchor of a heading
	for _, c := range classes {
		heading := "\n### " + strings.ReplaceAll(c.section, "-", " ") + "\n"
		if !strings.Contains(page, heading) || c.impact == "" || c.remedy == "" {
			t.Errorf("%s lacks its impact, its remedy, or the section %q", c.kind, c.section)
		}
	}
}

// TestEachProblemHasAnAlert also checks that no alert has rules of its own, and that notes raise none.
func TestEachProblemHasAnAlert(t *testing.T) {
	// A node cannot report these about itself.
	otherExpressions := map[Kind]string{NodeSilent: `up{job="starling"} == 0`, NodeOutdated: "unless on (job, instance) starling_problems"}
	rules := strings.Split(read(t, "../../packaging/prometheus/alerts.yml"), "- alert: ")[1:]
	problems := 0
	for _, c := range classes {
		if c.severity == Note {
			continue
		}
		problems++
		wanted := []string{`starling_problem{kind="` + string(c.kind) + `"}`, "severity: " + string(c.severity)}
		if expression := otherExpressions[c.kind]; expression != "" {
			wanted = []string{expression}
		}
		wanted = append(wanted, "runbook: "+manual+"#"+c.section+"\n")
		rule := ""
		for _, r := range rules {
			if rule == "" && strings.Contains(r, "kind: "+string(c.kind)+" }") {
				rule = r
			}
		}
		for _, text := range wanted {
			if !strings.Contains(rule, text) {
				t.Errorf("the alert for %s lacks %q", c.kind, text)
			}
		}
	}
	const others = 2 // for warnings that have become critical, and for a site without nodes
	if len(rules) != problems+others {
		t.Errorf("%d alerts for %d kinds of problems", len(rules), problems)
	}
}
