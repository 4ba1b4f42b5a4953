package audit

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"testing"
)

// Kinds must list every constant, because a query for an unlisted kind is rejected as unknown.
func TestKindsAreComplete(t *testing.T) {
	f, err := parser.ParseFile(token.NewFileSet(), "event.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(f, func(n ast.Node) bool {
		v, is := n.(*ast.ValueSpec)
		if !is {
			return true
		}
		if typ, is := v.Type.(*ast.Ident); !is || typ.Name != "Kind" {
			return true
		}
		text, err := strconv.Unquote(v.Values[0].(*ast.BasicLit).Value)
		if found++; err != nil || !slices.Contains(Kinds(), Kind(text)) {
			t.Errorf("%s is missing: %v", v.Names[0].Name, err)
		}
		return true
	})
	if found == 0 || found != len(Kinds()) {
		t.Errorf("%d constants, %d kinds", found, len(Kinds()))
	}
}
