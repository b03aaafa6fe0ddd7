package mailstore_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// TestRequestsLeaveResults finds requests to the writer of a store that use a named result of the
// surrounding function. If the caller's context ends, the function returns while the request may
// still be running. So both would use the result at the same time, and the caller could get a value
// of a change that is not committed.
func TestRequestsLeaveResults(t *testing.T) {
	checked := 0
	for _, dir := range []string{"sqlite", "postgres"} {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			files := token.NewFileSet()
			file, err := parser.ParseFile(files, name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range file.Decls {
				f, ok := d.(*ast.FuncDecl)
				if !ok || f.Body == nil || f.Type.Results == nil {
					continue
				}
				results := map[any]bool{}
				for _, r := range f.Type.Results.List {
					results[r] = true
				}
				for _, run := range requests(f.Body) {
					checked++
					ast.Inspect(run, func(n ast.Node) bool {
						if id, ok := n.(*ast.Ident); ok && id.Obj != nil && results[id.Obj.Decl] {
							t.Errorf("%s: the request uses %s, a named result of %s", files.Position(id.Pos()), id.Name, f.Name.Name)
						}
						return true
					})
				}
			}
		}
	}
	if checked < 50 {
		t.Errorf("found only %d requests", checked)
	}
}

// requests returns the functions that body passes to the writer of a store.
func requests(body ast.Node) (list []*ast.FuncLit) {
	ast.Inspect(body, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || !strings.HasPrefix(method.Sel.Name, "write") {
			return true
		}
		for _, arg := range call.Args {
			ast.Inspect(arg, func(n ast.Node) bool {
				run, ok := n.(*ast.FuncLit)
				if ok {
					list = append(list, run)
				}
				return !ok
			})
		}
		return false
	})
	return list
}
