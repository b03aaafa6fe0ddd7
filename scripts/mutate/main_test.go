package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestFindMutants(t *testing.T) {
	const declarations = `package p
import "time"
var (a, b, c bool; n int; s string; d time.Duration; err error)
func wrap(err error) error { return err }
`
	fset := token.NewFileSet()
	clock := types.NewPackage("time", "time")
	duration := types.NewTypeName(token.NoPos, clock, "Duration", nil)
	types.NewNamed(duration, types.Typ[types.Int64], nil)
	clock.Scope().Insert(duration)
	clock.MarkComplete()

	for body, want := range map[string][]string{
		"if a { return nil }":                            {"remove if a"},
		"for { if a { continue }; if b { n++; break } }": {"remove if a", "remove if b", "drop n++"},
		"if a { n++ }; if b {}":                          {"drop n++"},
		"if err != nil { return err }":                   nil,
		"if err != nil { _ = n; return wrap(err) }":      nil,
		"if err != nil { return nil }":                   {"remove if err != nil"},
		"_ = a && b && c":                                {"drop && c", "drop && a", "drop && b"},
		"_ = a || b && c":                                {"drop || a", "drop || b && c", "drop && b", "drop && c"},
		"_ = n >= 2":                                     {"move n >= 2 - 1", "move n >= 2 + 1"},
		"_ = s < s; _ = d < 1; const k = 1 < 2 && true":  nil,
		"k := 1; _ = k; if a { panic(1) }":               nil,
		"defer wrap(err); go wrap(err)":                  {"drop defer wrap(err)", "drop go wrap(err)"},
		"_ = wrap(err)":                                  {"drop _ = wrap(err)"},
		"a = true; b = true":                             {"drop a = true", "drop b = true"},
		"a = true; b = a":                                {"drop a = true", "drop b = a", "swap a = true with b = a"},
		"n++; wrap(err)":                                 {"drop n++", "drop wrap(err)", "swap n++ with wrap(err)"},
		"n++; if err != nil { return err }":              {"drop n++", "swap n++ with if err != nil"},
		"if err != nil { return err }; n++":              {"drop n++", "swap if err != nil with n++"},
	} {
		source := []byte(declarations + "func _() error {" + body + "; return nil }")
		tree, err := parser.ParseFile(fset, "p.go", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object)}
		checker := types.Config{Importer: onlyImport{clock}}
		if _, err := checker.Check("p", fset, []*ast.File{tree}, info); err != nil {
			t.Fatal(err)
		}
		f := finder{fset: fset, info: info}
		f.instrument("p.go", source, tree)
		var got []string
		for _, m := range f.mutants {
			got = append(got, m.change)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: mutants %q, want %q", body, got, want)
		}
	}
}

// onlyImport is the importer of a program with one import.
type onlyImport struct{ pkg *types.Package }

func (i onlyImport) Import(string) (*types.Package, error) { return i.pkg, nil }

func TestSample(t *testing.T) {
	pkg := &goPackage{Dir: "p"}
	for id := range 100 {
		pkg.mutants = append(pkg.mutants, mutant{id: id})
	}
	draw := func(seed uint64) []mutant {
		return choose([]*goPackage{pkg}, options{match: regexp.MustCompile(""), sample: 10, seed: seed})[pkg]
	}
	if got := len(draw(1)); got != 10 {
		t.Errorf("%d mutants, want 10", got)
	}
	if !slices.Equal(draw(1), draw(1)) || slices.Equal(draw(1), draw(2)) {
		t.Error("the seed does not decide the sample")
	}
}

const exampleSource = `package example

func Abs(n int) int {
	if n < 0 {
		return -n
	}
	if n == 0 {
		return 0
	}
	return n
}

func IsDigit(c byte) bool {
	return c>='0' && c<='9'
}

func Grow(n int) int {
	n++
	n *= 2
	if n == 2 {
		return -1
	}
	return n
}
`

const exampleTest = `package example

import (
	"net"
	"testing"
)

func TestAbs(t *testing.T) {
	if Abs(-1) != 1 || Abs(0) != 0 {
		t.Fail()
	}
}

func TestIsDigit(t *testing.T) {
	if IsDigit('/') || !IsDigit('0') || !IsDigit('9') {
		t.Fail()
	}
}

func TestGrow(t *testing.T) {
	if Grow(2) != 6 {
		t.Fail()
	}
}

func TestOnlyLoopback(t *testing.T) {
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		if (i.Flags&net.FlagUp != 0) != (i.Flags&net.FlagLoopback != 0) {
			t.Error(i)
		}
	}
}
`

func TestVerdicts(t *testing.T) {
	trial := exec.Command("unshare", "--map-root-user", "--net", "--pid", "--mount-proc", "--fork", "ip", "link")
	if out, err := trial.CombinedOutput(); err != nil {
		t.Skipf("no namespaces: %v: %s", err, out)
	}
	dir := filepath.Join(t.TempDir(), "example")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	files := map[string]string{"go.mod": "module example\ngo 1.27\n", "abs.go": exampleSource, "abs_test.go": exampleTest}
	for name, content := range files {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var out strings.Builder
	err := run(t.Context(), &out, options{match: regexp.MustCompile(""), minimum: 61}, []string{"abs.go"})
	if err == nil || !strings.Contains(err.Error(), "less than 61 %") {
		t.Errorf("a score of 60 %%: %v", err)
	}
	const want = `noticed   example/abs.go:4: remove if n < 0 (TestAbs)
noticed   example/abs.go:4: move n < 0 - 1 (TestAbs)
SURVIVED  example/abs.go:4: move n < 0 + 1
SURVIVED  example/abs.go:7: remove if n == 0
noticed   example/abs.go:14: drop && c>='0' (TestIsDigit)
UNCOVERED example/abs.go:14: drop && c<='9'
noticed   example/abs.go:14: move c>='0' - 1 (TestIsDigit)
noticed   example/abs.go:14: move c>='0' + 1 (TestIsDigit)
noticed   example/abs.go:14: move c<='9' - 1 (TestIsDigit)
UNCOVERED example/abs.go:14: move c<='9' + 1
noticed   example/abs.go:18: drop n++ (TestGrow)
noticed   example/abs.go:19: drop n *= 2 (TestGrow)
noticed   example/abs.go:18: swap n++ with n *= 2 (TestGrow)
SURVIVED  example/abs.go:19: swap n *= 2 with if n == 2
UNCOVERED example/abs.go:20: remove if n == 2
conditions: 6 of 11
dropped assignments: 2 of 2
swapped statements: 1 of 2
the tests notice 9 of 15 mutants (0 by a timeout); 3 survived, 3 uncovered
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
