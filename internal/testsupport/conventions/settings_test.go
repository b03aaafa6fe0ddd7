package conventions_test

import (
	"encoding/json"
	"fmt"
	"go/ast"
	exports "go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestSettingsAreUsed checks that the program names each setting, so that no key is without effect
// because nobody has passed it on. The checks in package config do not count.
func TestSettingsAreUsed(t *testing.T) {
	inRoot(t)
	out, err := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,GoFiles,Imports,Export", "./cmd/imapd").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	files, archives := token.NewFileSet(), make(map[string]string)
	compiled := exports.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(archives[path]) })
	unused := make(map[string]string) // the keys of fields, by their place in the source
	place := func(field types.Object) string {
		at := files.Position(field.Pos())
		return fmt.Sprintf("%s:%d %s", filepath.Base(at.Filename), at.Line, field.Name())
	}
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p struct {
			ImportPath, Dir, Export string
			GoFiles, Imports        []string
		}
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		archives[p.ImportPath] = p.Export
		isConfig := p.ImportPath == module+"internal/config"
		if !isConfig && !slices.Contains(p.Imports, module+"internal/config") {
			continue
		}
		var syntax []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			syntax = append(syntax, f)
		}
		info := &types.Info{Selections: make(map[*ast.SelectorExpr]*types.Selection)}
		checked, err := (&types.Config{Importer: compiled}).Check(p.ImportPath, files, syntax, info)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range checked.Scope().Names() {
			if s, ok := checked.Scope().Lookup(name).Type().Underlying().(*types.Struct); ok && isConfig {
				for i := range s.NumFields() {
					if key := reflect.StructTag(s.Tag(i)).Get("toml"); key != "" {
						unused[place(s.Field(i))] = key
					}
				}
			}
		}
		for _, f := range syntax {
			ast.Inspect(f, func(n ast.Node) bool {
				if use, ok := n.(*ast.SelectorExpr); ok && info.Selections[use] != nil {
					delete(unused, place(info.Selections[use].Obj()))
				}
				function, ok := n.(*ast.FuncDecl)
				return !ok || !isConfig || !strings.HasPrefix(function.Name.Name, "check")
			})
		}
	}
	for field, key := range unused {
		if !slices.Contains([]string{"insecure", "accept_terms", "nopassword"}, key) { // these only satisfy a check
			t.Errorf("nothing reads internal/config/%s (%s)", field, key)
		}
	}
}
