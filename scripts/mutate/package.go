package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A goPackage has the fields of `go list -json` that are needed here, and the package's mutants.
type goPackage struct {
	Name       string
	ImportPath string
	Dir        string
	GoFiles    []string
	Export     string // the file with the compiled package
	DepOnly    bool   // no argument names it

	instrumented map[string][]byte // by file name
	switches     int               // in these files: one for each mutant, also if -since leaves it out
	mutants      []mutant
}

// loadPackages reads the targets, which are patterns of the go command or single Go files. If files
// of a package are named, only these have mutants.
func loadPackages(ctx context.Context, targets []string) ([]*goPackage, error) {
	var patterns []string
	namedFiles := make(map[string][]string) // by directory
	for _, target := range targets {
		if !strings.HasSuffix(target, ".go") {
			patterns = append(patterns, target)
			continue
		}
		path, err := filepath.Abs(target)
		if err != nil {
			return nil, err
		}
		if _, err := os.Stat(path); err != nil {
			return nil, err
		}
		dir := filepath.Dir(path)
		patterns = append(patterns, dir)
		namedFiles[dir] = append(namedFiles[dir], filepath.Base(path))
	}
	listed, err := listPackages(ctx, patterns)
	if err != nil {
		return nil, err
	}

	exports := make(map[string]string)
	for _, p := range listed {
		exports[p.ImportPath] = p.Export
	}
	fset := token.NewFileSet()
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	packages := slices.DeleteFunc(listed, func(p *goPackage) bool { return p.DepOnly })
	for _, p := range packages {
		if err := p.findMutants(fset, imports, namedFiles[p.Dir]); err != nil {
			return nil, err
		}
	}
	return packages, nil
}

// listPackages compiles and returns the packages that match the patterns, and their dependencies.
func listPackages(ctx context.Context, patterns []string) ([]*goPackage, error) {
	args := []string{"list", "-deps", "-export", "-json=Name,ImportPath,Dir,GoFiles,Export,DepOnly"}
	list := exec.CommandContext(ctx, "go", append(args, patterns...)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var packages []*goPackage
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		p := new(goPackage)
		if err := decoder.Decode(p); err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// findMutants instruments the named files, or all files if none is named.
func (p *goPackage) findMutants(fset *token.FileSet, imports types.Importer, named []string) error {
	var sources [][]byte
	var trees []*ast.File
	for _, file := range p.GoFiles {
		path := filepath.Join(p.Dir, file)
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		tree, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		sources = append(sources, source)
		trees = append(trees, tree)
	}
	info := &types.Info{Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object)}
	checker := types.Config{Importer: imports}
	if _, err := checker.Check(p.ImportPath, fset, trees, info); err != nil {
		return err
	}

	f := finder{fset: fset, info: info}
	p.instrumented = make(map[string][]byte)
	for i, file := range p.GoFiles {
		if len(named) == 0 || slices.Contains(named, file) {
			p.instrumented[file] = f.instrument(file, sources[i], trees[i])
		}
	}
	p.switches = len(f.mutants)
	p.mutants = f.mutants
	return nil
}

// compile builds the package's tests in dir, with a switch for each mutant, and returns the path of
// the program. The go command writes no program for a package without tests.
func (p *goPackage) compile(ctx context.Context, dir string) (string, error) {
	files := maps.Clone(p.instrumented)
	files["mutate_switch.go"] = fmt.Appendf(nil, switchSource, p.Name, p.switches)
	overlay, err := p.writeOverlay(dir, files)
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, p.Name+".test")
	build := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", program)
	build.Dir = p.Dir
	out, err := build.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("compiling the tests of %s: %w\n%s", p.Dir, err, out)
	}
	return program, nil
}

// writeOverlay writes the files to dir, and returns the argument of -overlay that puts them in
// place of the package's own.
func (p *goPackage) writeOverlay(dir string, files map[string][]byte) (string, error) {
	replace := make(map[string]string)
	for file, source := range files {
		path := filepath.Join(dir, file)
		if err := os.WriteFile(path, source, 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(p.Dir, file)] = path
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, overlay, 0o600)
}
