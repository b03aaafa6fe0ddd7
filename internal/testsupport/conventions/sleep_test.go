package conventions_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestNoSleep finds sleeps in tests. Tests should wait for an event, or run in a bubble of
// testing/synctest, where sleeping only advances fake time. Package internal/testsupport/testwait has the
// exceptions.
func TestNoSleep(t *testing.T) {
	inRoot(t)
	fset := token.NewFileSet()
	seen := 0
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		isTest := strings.HasSuffix(path, "_test.go") || filepath.Dir(path) == "e2e"
		if err != nil || filepath.Ext(path) != ".go" || !isTest {
			return err
		}
		f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		seen++
		for _, pos := range sleeps(f) {
			t.Errorf("%s: a sleep in a test: wait for an event, or use synctest or internal/testsupport/testwait", fset.Position(pos))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if seen == 0 {
		t.Error("no test file found")
	}
}

// sleeps returns the positions at which f may sleep in real time.
func sleeps(f *ast.File) (at []token.Pos) {
	usesSynctest := slices.ContainsFunc(f.Imports, func(imp *ast.ImportSpec) bool {
		return imp.Path.Value == `"testing/synctest"`
	})
	if !usesSynctest {
		return sleepsIn(f)
	}

	// A bubble runs a function. So the body of a test is outside, while its closures and helpers
	// may be inside.
	for _, decl := range f.Decls {
		test, ok := decl.(*ast.FuncDecl)
		if !ok || !entryPoint.MatchString(test.Name.Name) {
			continue
		}
		for _, pos := range sleepsIn(test) {
			if !inClosure(test, pos) {
				at = append(at, pos)
			}
		}
	}
	return at
}

// entryPoint matches the names of the functions that go test calls.
var entryPoint = regexp.MustCompile(`^(Test|Benchmark|Fuzz|Example)`)

func inClosure(root ast.Node, pos token.Pos) bool {
	for node := range ast.Preorder(root) {
		closure, ok := node.(*ast.FuncLit)
		if ok && closure.Pos() <= pos && pos < closure.End() {
			return true
		}
	}
	return false
}

// sleepsIn returns the positions of all sleeps below root.
func sleepsIn(root ast.Node) (at []token.Pos) {
	deadlines := make(map[ast.Node]bool)
	for node := range ast.Preorder(root) {
		switch node := node.(type) {
		case *ast.CommClause:
			// A select that does nothing when the time is over has only slept.
			if receive, ok := node.Comm.(*ast.ExprStmt); ok && len(node.Body) > 0 {
				deadlines[receive.X] = true
			}
		case *ast.UnaryExpr:
			call, ok := node.X.(*ast.CallExpr)
			if ok && node.Op == token.ARROW && selects(call.Fun, "time", "After") && !deadlines[node] {
				at = append(at, node.Pos())
			}
		case *ast.SelectorExpr:
			if selects(node, "time", "Sleep") || selects(node, "pause", "Sleep") {
				at = append(at, node.Pos())
			}
		}
	}
	return at
}

// selects reports whether e is pkg.name.
func selects(e ast.Expr, pkg, name string) bool {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	qualifier, ok := selector.X.(*ast.Ident)
	return ok && qualifier.Name == pkg && selector.Sel.Name == name
}

func TestSleeps(t *testing.T) {
	inRoot(t)
	for _, c := range []struct {
		imports, body string
		want          int
	}{
		{"time", "time.Sleep(1); time.Sleep(2)", 2},
		{"time", "time.Now()", 0},
		{"time", "pause.Sleep(ctx, 1)", 1},
		{"time", "<-time.After(1)", 1},
		{"time", "for ; !done(); <-time.After(1) {}", 1},
		{"time", "select { case <-ctx.Done(): case <-time.After(1): }", 1},
		{"time", "select { case <-done: <-time.After(1) }", 1},
		{"time", "select { case <-done: case <-time.After(1): t.Fatal() }", 0},
		{"time", "deadline := time.After(1)", 0},
		{"testing/synctest", "time.Sleep(1); <-time.After(1)", 2},
		{"testing/synctest", "synctest.Test(t, func(t *testing.T) { time.Sleep(1) })", 0},
		{"testing/synctest", "} ; func helper() { time.Sleep(1)", 0},
	} {
		src := fmt.Sprintf("package p\nimport %q\nfunc TestF() { %s }", c.imports, c.body)
		f, err := parser.ParseFile(token.NewFileSet(), "x_test.go", src, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(sleeps(f)); got != c.want {
			t.Errorf("%d sleeps, want %d in %q", got, c.want, c.body)
		}
	}
}
