package layout

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// guardedCalls lists the methods that delete objects or take a pool over, and who may call them.
var guardedCalls = []struct {
	method    string
	arguments int
	callers   []string // directories or files
	instead   string
}{
	{"Delete", 2, []string{"internal/core/discard", "objstore/pool/pooltest", "objstore/pool/azurepool", "mon"}, "a Job of package discard"}, // the last two call libraries
	{"Claim", 3, []string{"internal/offsite/restore", "objstore/pool/poolconf", "cmd/internal/setup/reship.go"}, "restore.Run"},
	{"ClaimForCluster", 4, []string{"internal/offsite/restore", "objstore/ship/succession.go"}, "restore.Run"},
}

func TestPoolsAreChangedThroughTheGuard(t *testing.T) {
	seen := map[string]bool{}
	eachMethodCall(t, func(file, inFunc, method string, arguments int) {
		for _, g := range guardedCalls {
			if g.method != method || g.arguments != arguments || inFunc == method { // a layer passes the call on
				continue
			}
			seen[method] = true
			if !slices.ContainsFunc(g.callers, func(caller string) bool { return within(file, caller) }) {
				t.Errorf("%s in %s calls %s; use %s", inFunc, file, method, g.instead)
			}
		}
	})
	if len(seen) != len(guardedCalls) {
		t.Errorf("only these methods were found: %v", seen)
	}
}

// eachMethodCall visits the calls in the product's code.
func eachMethodCall(t *testing.T, visit func(file, inFunc, method string, arguments int)) {
	eachFile(t, func(file string, parsed *ast.File) {
		inFunc := ""
		for node := range ast.Preorder(parsed) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				inFunc = n.Name.Name
			case *ast.CallExpr:
				if called, ok := n.Fun.(*ast.SelectorExpr); ok {
					visit(file, inFunc, called.Sel.Name, len(n.Args))
				}
			}
		}
	})
}

// eachFile visits the product's code.
func eachFile(t *testing.T, visit func(file string, parsed *ast.File)) {
	const root = "../.."
	for _, dir := range append([]string{"cmd", "internal"}, core...) {
		err := fs.WalkDir(os.DirFS(root), dir, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
				return err
			}
			parsed, err := parser.ParseFile(token.NewFileSet(), path.Join(root, file), nil, parser.SkipObjectResolution)
			if err == nil {
				visit(file, parsed)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
