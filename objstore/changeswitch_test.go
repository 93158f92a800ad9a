package objstore_test

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// A function with a type switch over Change must name every kind of change, so that
// the author of a new kind has to decide what each switch does with it. The three
// tables below list the exceptions.

// safeDefault lists the switches that treat an unnamed kind safely, and how.
var safeDefault = map[string]string{
	"cachefs.mayName": "assumes that the change names the inode",
	"objstore/client/internal/writebehind.Independent":     "orders the change with all others",
	"objstore/client/internal/metacache.Cache.storeResult": "caches nothing; EventsOf has invalidated the old data",
	"objstore/client/internal/metacache.Cache.mergeResult": "caches no names; EventsOf invalidates the old ones",
	"objstore/client/internal/metacache.namesKnown":        "assumes that the resulting names are unknown",
	"objstore/client/internal/writebehind.replayable":      "waits for the commit",
	"objstore/volume.Foresee":                              "leaves the change to the leader",
	"objstore/volume.describe":                             "uses a generic error message",
	"osd.OSD.Apply":                                        "makes all admission checks",
	"osd/osdrpc.subtree.mayChange":                         "refuses the change",
}

// filteredBy lists the switches that see only the kinds that another switch names.
// They must name all of those.
var filteredBy = map[string]string{
	"objstore/client/internal/writebehind.clone":       "objstore/client/internal/writebehind.replayable",
	"objstore/client/internal/metacache.Cache.Execute": "objstore/volume.Foresee",
}

// continues lists the switches that handle the default case of another one.
var continues = map[string]string{
	"osd/osdrpc.volumeToWire":         "osd/osdrpc.changeToWire",
	"osd/osdrpc.decoder.volumeChange": "osd/osdrpc.decoder.change",
}

func TestSwitchesNameEveryChange(t *testing.T) {
	kinds, switches := scanSource(t)
	for _, kind := range []string{"Create", "Reparent"} {
		if !slices.Contains(kinds, kind) || !slices.Contains(switches["objstore.EventsOf"], kind) {
			t.Fatalf("the scan did not find %s and its case in EventsOf; it found %v", kind, kinds)
		}
	}
	for _, table := range []map[string]string{safeDefault, filteredBy, continues} {
		for fn := range table {
			if switches[fn] == nil {
				t.Errorf("%s has no switch over Change: remove it from the exceptions", fn)
			}
		}
	}
	for second, first := range continues {
		switches[first] = append(switches[first], switches[second]...)
		delete(switches, second)
	}
	for _, fn := range slices.Sorted(maps.Keys(switches)) {
		if safeDefault[fn] != "" {
			continue
		}
		required := kinds
		if filter, ok := filteredBy[fn]; ok {
			if required = switches[filter]; required == nil {
				t.Errorf("%s, the filter of %s, has no switch over Change", filter, fn)
			}
		}
		missing := slices.DeleteFunc(slices.Clone(required), func(kind string) bool { return slices.Contains(switches[fn], kind) })
		if len(missing) > 0 {
			t.Errorf("%s has no case for %s: handle each, or name it in a case that does nothing", fn, strings.Join(missing, ", "))
		}
	}
}

// scanSource returns the kinds of change and, for each function in the module that
// switches over them, the kinds that it names. It ignores tests.
func scanSource(t *testing.T) (kinds []string, switches map[string][]string) {
	root := os.DirFS("..")
	switches = map[string][]string{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && (d.Name()[0] == '.' || slices.Contains([]string{"bin", "node_modules", "testdata"}, d.Name())) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		pkg := path.Dir(name)
		src, err := fs.ReadFile(root, name)
		if err != nil || pkg != "objstore" && !bytes.Contains(src, []byte(".(type)")) {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, src, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			id := pkg + ".(package level)"
			if fn, ok := decl.(*ast.FuncDecl); ok {
				id = pkg + "." + fn.Name.Name
				if fn.Recv != nil {
					_, receiver := typeName(fn.Recv.List[0].Type)
					id = pkg + "." + receiver + "." + fn.Name.Name
					if pkg == "objstore" && fn.Name.Name == "Volume" && receiver != "Ino" { // Ino has the method by coincidence
						kinds = append(kinds, receiver)
					}
				}
			}
			switches[id] = append(switches[id], caseTypes(pkg, decl)...)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for id, named := range switches {
		if switches[id] = slices.DeleteFunc(named, func(name string) bool { return !slices.Contains(kinds, name) }); len(switches[id]) == 0 {
			delete(switches, id)
		}
	}
	return kinds, switches
}

// caseTypes lists the types of package objstore that the type switches in a
// declaration name. The wire form of a change counts as that change.
func caseTypes(pkg string, decl ast.Decl) (names []string) {
	for n := range ast.Preorder(decl) {
		s, ok := n.(*ast.TypeSwitchStmt)
		if !ok {
			continue
		}
		for _, clause := range s.Body.List {
			for _, expr := range clause.(*ast.CaseClause).List {
				qualifier, name := typeName(expr)
				if kind, wire := strings.CutPrefix(name, "Change_"); wire && qualifier == "osdv1" {
					names = append(names, kind)
				} else if qualifier == "objstore" || qualifier == "" && pkg == "objstore" {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

func typeName(expr ast.Expr) (qualifier, name string) {
	switch e := expr.(type) {
	case *ast.Ident:
		return "", e.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.SelectorExpr:
		_, qualifier = typeName(e.X)
		return qualifier, e.Sel.Name
	}
	return "", ""
}
