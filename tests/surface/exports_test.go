package surface

import (
	"bytes"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

func readExports(t *testing.T, release, name string) *types.Package {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", release, name+".export"))
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := gcexportdata.Read(bytes.NewReader(data), token.NewFileSet(), map[string]*types.Package{}, module+name)
	if err != nil {
		t.Fatal(err)
	}
	return pkg
}

// exposed returns the module's types that a package's exports lead to, each with one path to it.
// Without allMethods it leaves out what only the methods of other packages' types lead to.
func exposed(pkg *types.Package, allMethods bool) map[types.Object]string {
	found := map[types.Object]string{}
	seen := map[types.Type]bool{}
	var walk func(path string, typ types.Type)
	visit := func(path string, o types.Object) {
		if v, ok := o.(*types.Var); o.Exported() || ok && v.Embedded() {
			walk(path+"."+o.Name(), o.Type())
		}
	}
	walk = func(path string, typ types.Type) {
		if seen[typ] {
			return
		}
		seen[typ] = true
		switch typ := types.Unalias(typ).(type) {
		case *types.Named:
			for argument := range typ.TypeArgs().Types() {
				walk(path, argument)
			}
			if !strings.HasPrefix(typ.String(), module) {
				return
			}
			found[typ.Obj()] = path
			for m := range typ.Methods() {
				if allMethods || typ.Obj().Pkg() == pkg {
					visit(path, m)
				}
			}
			walk(path, typ.Underlying())
		case *types.Struct:
			for f := range typ.Fields() {
				visit(path, f)
			}
		case *types.Interface:
			for m := range typ.Methods() {
				visit(path, m)
			}
		case *types.Signature:
			walk(path, typ.Params())
			walk(path, typ.Results())
		case *types.Tuple:
			for v := range typ.Variables() {
				walk(path, v.Type())
			}
		case *types.Map:
			walk(path, typ.Key())
			walk(path, typ.Elem())
		case interface{ Elem() types.Type }:
			walk(path, typ.Elem())
		}
	}
	for _, name := range pkg.Scope().Names() {
		visit(pkg.Name(), pkg.Scope().Lookup(name))
	}
	return found
}

// The exports of a package stay compatible with each release that has recorded them.
func TestExportsStay(t *testing.T) {
	tree, err := load("../..")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob("testdata/*/*.export")
	for _, file := range files {
		release, name := filepath.Base(filepath.Dir(file)), strings.TrimSuffix(filepath.Base(file), ".export")
		now, err := tree.importer.Import(module + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range apidiff.Changes(readExports(t, release, name), now).Changes {
			if !c.Compatible {
				t.Errorf("incompatible with %s/%s: %s", release, name, c.Message)
			}
		}
	}
	if len(files) == 0 {
		t.Error("no release has recorded its exports")
	}
}

// A client can name every type of the API without another import.
func TestConsoleNamesEveryTypeThatItExposes(t *testing.T) {
	tree, err := load("../..")
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := tree.importer.Import(module + "console")
	if err != nil {
		t.Fatal(err)
	}
	named := map[types.Type]bool{}
	for _, name := range pkg.Scope().Names() {
		if o, is := pkg.Scope().Lookup(name).(*types.TypeName); is && o.Exported() {
			named[types.Unalias(o.Type())] = true
		}
	}
	for o, path := range exposed(pkg, false) {
		if o.Exported() && !named[o.Type()] {
			t.Errorf("console needs an alias for %s, which %s exposes", o.Type(), path)
		}
	}
}
