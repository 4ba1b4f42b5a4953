package surface

import (
	"fmt"
	"go/types"
	"strings"
)

// exported lists a package's exported names with their types, and the fields and methods of its types, also behind aliases.
func exported(pkg *types.Package) (all []string) {
	add := func(name, format string, a ...any) {
		all = append(all, pkg.Name()+"."+name+" "+fmt.Sprintf(format, a...))
	}
	for _, name := range pkg.Scope().Names() {
		o := pkg.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		switch o := o.(type) {
		case *types.Const:
			add(name, "const %s = %s", typeText(o.Type()), o.Val().ExactString())
		case *types.Var:
			add(name, "var %s", typeText(o.Type()))
		case *types.Func:
			add(name, "%s", typeText(o.Type()))
		case *types.TypeName:
			if s, ok := o.Type().Underlying().(*types.Struct); ok {
				add(name, "type struct")
				for f := range s.Fields() {
					if f.Embedded() {
						add(name, "embeds %s", typeText(f.Type()))
					} else if f.Exported() {
						add(name+"."+f.Name(), "field %s", typeText(f.Type()))
					}
				}
			} else {
				add(name, "type %s", typeText(o.Type().Underlying()))
			}
			byValue := types.NewMethodSet(o.Type())
			for m := range types.NewMethodSet(types.NewPointer(o.Type())).Methods() {
				if f := m.Obj(); f.Exported() {
					add(name+"."+f.Name(), "method %s", typeText(f.Type()))
					if byValue.Lookup(nil, f.Name()) != nil {
						add(name+"."+f.Name(), "has a value receiver")
					}
				}
			}
		}
	}
	return all
}

// typeText prints a type, and a signature without its parameter names.
func typeText(t types.Type) string {
	if s, ok := t.(*types.Signature); ok {
		t = types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic())
	}
	return strings.ReplaceAll(types.TypeString(t, nil), module, "")
}

func unnamed(t *types.Tuple) *types.Tuple {
	var all []*types.Var
	for v := range t.Variables() {
		all = append(all, types.NewParam(0, nil, "", v.Type()))
	}
	return types.NewTuple(all...)
}
