package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the tables of the pages again, from "+data)

// TestPlan checks that no two rows of a table have the same name or label.
func TestPlan(t *testing.T) {
	seen := map[string]row{}
	for _, s := range scenesOf(sections("imapd", largeSize)) {
		for _, m := range s.list {
			for _, f := range m.rows {
				for _, key := range []string{s.table + " name " + f.name, s.table + " label " + f.label} {
					if other, ok := seen[key]; ok && other != f && f.label != "" {
						t.Errorf("two rows have the %s", key)
					}
					seen[key] = f
				}
			}
		}
	}
}

// TestPages checks that the pages show the figures of docs/performance.json.
func TestPages(t *testing.T) {
	rec, err := readRecord("..")
	if err != nil {
		t.Fatal(err)
	}
	all := sections("imapd", largeSize)
	if *update {
		if err := rec.write("..", all); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range rec.blocks(all) {
		if page, _, got, _, err := findBlock("..", name); err != nil || got != want {
			t.Errorf("%s: %v: the table %s is\n%s\nwant (go test ./bench -update)\n%s", page, err, name, got, want)
		}
	}
}

// TestPublish checks that a section replaces its own figures, and leaves all others.
func TestPublish(t *testing.T) {
	root := t.TempDir()
	page := filepath.Join(root, "docs", "internals", "page.md")
	if err := errors.Join(os.MkdirAll(filepath.Dir(page), 0o755), os.WriteFile(filepath.Join(root, data), []byte("{}"), 0o644),
		os.WriteFile(page, []byte("a\n<!-- figures: about -->\n<!-- end -->\nb\n<!-- figures: t -->\nold\n<!-- end -->\nc\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	var all []section
	for _, name := range []string{"x", "y"} {
		all = append(all, section{name, []scene{{table: "t", peers: []peer{{name: "p"}}, list: []measurement{{rows: []row{{name: name, label: name}}}}}}})
	}
	for i, name := range []string{"x", "y", "x"} {
		r := results{}
		r.add("t", "p", name, float64(i+1))
		if err := publish(root, all, name, measured{"s", "d", "n", "m", fmt.Sprint("day ", i+1)}, r); err != nil {
			t.Fatal(err)
		}
	}
	want := "a\n<!-- figures: about -->\n" +
		"- `x`\n  Measured on day 3: s, Dovecot d, nginx n.\n  Machine: m.\n- `y`\n  Measured on day 2: s, Dovecot d, nginx n.\n  Machine: m.\n" +
		"<!-- end -->\nb\n<!-- figures: t -->\n|  | p |\n|---|---:|\n| x | 3.00 |\n| y | 2.00 |\n<!-- end -->\nc\n"
	if got, err := os.ReadFile(page); string(got) != want {
		t.Errorf("%v: got\n%swant\n%s", err, got, want)
	}
	all[0].scenes[0].table = "other"
	if err := publish(root, all, "x", measured{}, results{}); err == nil {
		t.Error("no error for a table without markers")
	}
}

func TestCell(t *testing.T) {
	for _, c := range []struct {
		runs []float64
		want string
	}{
		{[]float64{20, 21, 22}, "21.0"},
		{[]float64{5, 20, 21, 22, 90}, "21.0"}, // two disturbed runs
		{[]float64{20, 30, 40}, "20.0 to 40.0"},
		{[]float64{8, 20, 22}, "8.00 to 22.0"},
		{[]float64{10.5}, "10.5"},
		{[]float64{0.02, 0.028}, "0.02"}, // the table does not show the difference
	} {
		if got := cell(c.runs); got != c.want {
			t.Errorf("%v gives %q, want %q", c.runs, got, c.want)
		}
	}
}

// TestRepeats checks that a measurement runs until its figures agree.
func TestRepeats(t *testing.T) {
	for _, c := range []struct {
		values []float64
		runs   int
	}{
		{[]float64{10, 11, 10}, 3},
		{[]float64{10, 30, 10, 11, 10}, 5},
		{[]float64{10, 30, 10, 30, 10, 30, 10}, 7},
	} {
		runs := 0
		p := peer{name: "p", start: func(context.Context, int, backend) (*server, error) { return &server{}, nil }}
		m := measurement{rows: []row{{name: "x", label: "x", key: "x"}}, run: func(context.Context, *server, *server) (map[string]float64, error) {
			runs++
			return map[string]float64{"x": c.values[(runs-1)%len(c.values)]}, nil
		}}
		r := runner{only: regexp.MustCompile(""), repeat: 3, most: 7, results: results{}}
		if err := r.run(t.Context(), scene{table: "t", peers: []peer{p}, list: []measurement{m}}); err != nil || runs != c.runs {
			t.Errorf("%v: %d runs, %v, want %d", c.values, runs, err, c.runs)
		}
	}
}

func TestMarkdown(t *testing.T) {
	r := results{}
	for _, v := range []float64{3100, 2900, 3000} {
		r.add("t", "Starling", "rate", v)
		r.add("t", "Dovecot", "rate", v/2)
	}
	r.add("t", "Starling", "delay", -0.2)
	r.add("t", "Dovecot", "delay", 500)
	r.add("t", "Starling", "memory", 2.5)
	r.add("t", "Dovecot", "memory", 10)
	r.add("t", "other", "memory", 5)
	peers := []peer{{name: "Starling"}, {name: "Dovecot"}, {name: "other"}, {name: "not measured"}}
	got := r.markdown("t", []scene{{table: "t", peers: peers, list: []measurement{{rows: []row{
		{name: "rate", label: "rate"}, {name: "delay", label: "delay"}, {name: "memory", label: "memory"}, {name: "none", label: "none"},
	}}}}})
	want := `|  | Starling | Dovecot | other |
|---|---:|---:|---:|
| rate | 3,000 | 1,500 |  |
| delay | -0.20 | 500 |  |
| memory | 2.50 | 10.0 | 5.00 |
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if m := r.medians()["t"]["Dovecot"]["rate"]; m != 1500 {
		t.Errorf("median %v, want 1500", m)
	}
}

func TestComparisonMarksLosses(t *testing.T) {
	r := results{}
	for table, figures := range map[string]map[string]float64{
		"cost-plaintext": {"Starling": 5, "Starling, relay": 3.1, "nginx": 3},
		"cost":           {"Starling": 6, "Starling, relay": 4, "nginx": 9},
	} {
		for peer, value := range figures {
			r.add(table, peer, "paused_cpu_us", value)
		}
	}
	const want = "| **5.00** | 3.10 | 3.00 | not measured |"
	if got := r.comparison(); !strings.Contains(got, want) {
		t.Errorf("got\n%swant a row with %s", got, want)
	}
}
