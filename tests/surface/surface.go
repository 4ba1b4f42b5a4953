// Package surface lists the public interface of a source tree, so that tests can compare the working tree with each release.
// See README.md.
package surface

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"slices"
	"strings"
)

// Lists is the public interface of a source tree, except for its commands and flags. Each list is sorted.
type Lists struct {
	Routes       []string
	JSON, Config []string // see schema
	// Exports is the export data of each of the public packages.
	Exports map[string][]byte
}

// Read lists the public interface of the source tree in dir.
func Read(dir string) (*Lists, error) {
	tree, err := load(dir)
	if err != nil {
		return nil, err
	}
	var name string
	for _, name = range []string{"server/api", "internal/server/api", "api", "console"} { // now, in 0.4.0 and 0.5.0, in 0.3.0, and before
		if _, ok := tree.packages[module+name]; ok {
			break
		}
	}
	server, err := tree.check(name)
	if err != nil {
		return nil, err
	}
	cli, err := tree.check("cmd/pollux")
	if err != nil {
		return nil, err
	}
	exports := map[string][]byte{}
	documents := newSchema("json")
	for _, name := range publicPackages {
		pkg, err := tree.importer.Import(module + name)
		if err != nil {
			return nil, err
		}
		if exports[name], err = exportData(pkg); err != nil {
			return nil, err
		}
		documents.addExported(pkg)
	}
	documents.addResponses(server)
	documents.addOutput(cli)

	pkg, err := tree.importer.Import(module + "cluster/config")
	if err != nil {
		return nil, err
	}
	root := pkg.Scope().Lookup("Config")
	if root == nil {
		return nil, fmt.Errorf("%s has no Config", pkg.Path())
	}
	config := newSchema("toml")
	config.add("@config", "pollux.toml", config.shape(root.Type(), ""))
	return &Lists{sorted(routes(server)), sorted(documents.lines), sorted(config.lines), exports}, nil
}

// routes lists the patterns of the server's endpoints, declared operations and guest settings. A pattern that only appears elsewhere is not served.
func routes(server *source) (all []string) {
	prefixes := map[string]string{"endpoint.pattern": "", "Declaration.Route": "", "Setting.Flag": "POST /api/v1/guests/{name}/", "get": "GET ", "post": "POST "}
	add := func(place string, e ast.Expr) {
		if prefix, ok := prefixes[place]; ok && server.Types[e].Value != nil {
			all = append(all, prefix+constant.StringVal(server.Types[e].Value))
		}
	}
	for e, info := range server.Types {
		switch e := e.(type) {
		case *ast.CallExpr:
			if name, _, generic := strings.Cut(types.ExprString(e.Fun), "["); generic && len(e.Args) > 0 {
				add(name, e.Args[0])
			}
		case *ast.CompositeLit:
			t, named := info.Type.(*types.Named)
			for _, element := range e.Elts {
				if kv, ok := element.(*ast.KeyValueExpr); ok && named {
					add(t.Obj().Name()+"."+types.ExprString(kv.Key), kv.Value)
				}
			}
		}
	}
	return all
}

func sorted(lines []string) []string {
	slices.Sort(lines)
	return slices.Compact(lines)
}
