package conventions_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// ownHTTPClients lists the files and directories that need not use internal/network/httpclient.
var ownHTTPClients = []string{
	"internal/network/httpclient",
	"internal/admin/socket.go", // the control socket is a Unix socket
	"examples",                 // users copy them, and cannot import internal packages
	"e2e", "bench", "e2e/s3test", "e2e/opensearchtest",
}

// TestOneHTTPClient checks that internal/network/httpclient builds all clients for outgoing requests.
func TestOneHTTPClient(t *testing.T) {
	inRoot(t)
	fset := token.NewFileSet()
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		exempt := slices.Contains(ownHTTPClients, filepath.ToSlash(path))
		if exempt && d.IsDir() {
			return fs.SkipDir
		}
		if exempt || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, pos := range httpClients(file) {
			t.Errorf("%s: use httpclient.New", fset.Position(pos))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// httpClients returns the positions at which a file builds an HTTP client or uses the default one.
func httpClients(file *ast.File) []token.Pos {
	var found []token.Pos
	ast.Inspect(file, func(node ast.Node) bool {
		if _, pointer := node.(*ast.StarExpr); pointer {
			return false // the type *http.Client only refers to a client
		}
		selector, ok := node.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if pkg, ok := selector.X.(*ast.Ident); ok && pkg.Name == "http" {
			switch selector.Sel.Name {
			case "Client", "Transport", "DefaultClient", "DefaultTransport", "Get", "Head", "Post", "PostForm":
				found = append(found, selector.Pos())
			}
		}
		return true
	})
	return found
}

func TestHTTPClientsAreFound(t *testing.T) {
	inRoot(t)
	for declaration, want := range map[string]int{
		"var c = &http.Client{Transport: new(http.Transport)}": 2,
		"var c http.Client":                          1,
		"var t = http.DefaultTransport.(*T).Clone()": 1,
		"var r, err = http.Get(url)":                 1,
		"var c *http.Client":                         0,
		"var r, err = c.http.Get(url)":               0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\n"+declaration, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(httpClients(file)); got != want {
			t.Errorf("%d findings, want %d in %q", got, want, declaration)
		}
	}
}
