package surface

import (
	"go/ast"
	"go/constant"
	"go/types"
	"strings"
)

// addExported adds a package's exported types, which include the API's request bodies.
func (s *schema) addExported(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		if t, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && t.Exported() {
			s.add("@"+pkg.Name(), name, s.shape(t.Type(), pkg.Name()+"."+name))
		}
	}
}

// addResponses adds what the API's handlers return: the functions whose results are (any, error). It also adds the literals that they
// encode themselves, for streams, and the responses of declared operations.
func (s *schema) addResponses(server *source) {
	for e := range server.Types {
		if call, ok := e.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "declare" {
			response := server.TypeOf(call.Args[1]).(*types.Signature).Params().At(2).Type()
			if shape := s.shape(response, "api.declare()"); isObject(shape) {
				s.add("@api", shape, shape)
			}
		}
	}
	for f, n := range server.nodes {
		if !strings.HasSuffix(types.ExprString(f.Type), "(any, error)") {
			continue
		}
		switch n := n.(type) {
		case *ast.ReturnStmt:
			if len(n.Results) > 0 {
				s.addValue("@api", server, f, unwrap(server, n.Results[0]))
			}
		case *ast.CallExpr:
			if types.ExprString(n.Fun) == "json.Marshal" {
				if literal, ok := n.Args[0].(*ast.CompositeLit); ok {
					s.addValue("@api", server, f, literal)
				}
			}
		}
	}
}

// unwrap returns the body of a response that is wrapped with headers, as in withCookie{body, session}.
func unwrap(server *source, e ast.Expr) ast.Expr {
	if literal, ok := e.(*ast.CompositeLit); ok && len(literal.Elts) > 0 {
		if t, ok := server.TypeOf(e).Underlying().(*types.Struct); ok && t.Field(0).Name() == "answer" {
			if kv, ok := literal.Elts[0].(*ast.KeyValueExpr); ok {
				return kv.Value
			}
			return literal.Elts[0]
		}
	}
	return e
}

// addOutput adds what the command line encodes as JSON.
func (s *schema) addOutput(cli *source) {
	for f, n := range cli.nodes {
		// `pollux events` passes the daemon's lines through, so no call encodes them.
		if e, ok := n.(*ast.SelectorExpr); ok && f != nil && types.ExprString(e) == "console.Event" {
			s.addValue("@cli", cli, f, e)
		}
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		switch name := types.ExprString(call.Fun); {
		case strings.HasSuffix(name, ".write") && len(call.Args) == 3, name == "writeJSON", name == "p.respond", name == "p.wouldDo":
			s.addValue("@cli", cli, f, call.Args[1])
		case strings.HasSuffix(name, ".Encode") && len(call.Args) == 1, name == "json.Marshal":
			s.addValue("@cli", cli, f, call.Args[0])
		case strings.HasSuffix(name, ".WriteJSON"):
			s.addValue("@cli", cli, f, call.Fun.(*ast.SelectorExpr).X)
		}
	}
}

// addValue adds the document that an expression in f encodes to, unless it has no keys. A map literal counts as an object.
func (s *schema) addValue(root string, src *source, f *ast.FuncDecl, e ast.Expr) {
	t, name := src.TypeOf(e), root[1:]+"."+f.Name.Name+"()"
	if results, ok := t.(*types.Tuple); ok {
		t = results.At(0).Type()
	}
	shape := s.shape(t, name)
	if literal, ok := e.(*ast.CompositeLit); ok && strings.HasPrefix(shape, "{}") {
		for _, element := range literal.Elts {
			if kv := element.(*ast.KeyValueExpr); src.Types[kv.Key].Value != nil {
				key := constant.StringVal(src.Types[kv.Key].Value)
				s.add(name, key, s.shape(src.TypeOf(kv.Value), name+"."+key))
				shape = name
			}
		}
	}
	if isObject(shape) {
		s.add(root, shape, shape)
	}
}

// isObject reports whether a shape ends in an object rather than a scalar.
func isObject(shape string) bool { return strings.Contains(shape, ".") }
