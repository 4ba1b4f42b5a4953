package surface

import (
	"bytes"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

// opaque is the type that programs written against 0.2.0 pass to console.Serve, which accepts any handler.
const opaque = "cluster/daemon.Daemon"

// accepted are the differences from 0.2.0 that 0.3.0 has released in its turn. CHANGELOG.md lists those that can break a program.
var accepted = []string{
	"Serve: changed",                     // it takes any handler, and a daemon is one (TestReleasedPrograms in member)
	"Type cluster/members.Move: changed", // console declared it as daemon.Move, which still fits
	"console.EventsEnd: old is comparable", "cluster/pact.DiskSpec: old is comparable", "(*cluster/pki.Site).Troubles: changed",
}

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
func exposed(pkg *types.Package) map[types.Object]string {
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
			if !strings.HasPrefix(typ.String(), module) || typeText(typ) == opaque {
				return
			}
			found[typ.Obj()] = path
			for m := range typ.Methods() {
				visit(path, m)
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

// incompatible runs apidiff on a released package together with the types that it exposes from others.
func incompatible(released *types.Package, now types.Importer) (broken []string) {
	before, after, aliased := newMerger(), newMerger(), map[types.Type]bool{}
	declare := func(name string, o types.Object) {
		before.declare(name, o)
		if pkg, err := now.Import(o.Pkg().Path()); err == nil { // otherwise apidiff reports it as removed
			after.declare(name, pkg.Scope().Lookup(o.Name()))
		}
	}
	for _, name := range released.Scope().Names() {
		o := released.Scope().Lookup(name)
		if _, isType := o.(*types.TypeName); isType && o.Exported() {
			aliased[types.Unalias(o.Type())] = true
		}
		declare(name, o)
	}
	for o := range exposed(released) {
		if o.Exported() && !aliased[o.Type()] { // programs have to import its package to name it
			declare("Type "+typeText(o.Type()), o)
		}
	}
	for _, c := range apidiff.Changes(before.pkg, after.pkg).Changes {
		if !c.Compatible {
			broken = append(broken, c.Message)
		}
	}
	return broken
}

// importsOf resolves paths among a package and its dependencies.
type importsOf struct{ *types.Package }

func (i importsOf) Import(path string) (*types.Package, error) {
	for _, p := range append(i.Imports(), i.Package) {
		if p.Path() == path {
			return p, nil
		}
	}
	return types.NewPackage(path, ""), nil
}

// Literals of link.Status that were written against 0.3.0 don't compile with 0.4.0.
func TestBreakBehindAFieldIsFound(t *testing.T) {
	broken := incompatible(readExports(t, "0.3.0", "console"), importsOf{readExports(t, "0.4.0", "console")})
	if !slices.Contains(broken, "cluster/link.Status.Epochs: removed") {
		t.Errorf("found only %q", broken)
	}
}
