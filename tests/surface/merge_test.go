package surface

import (
	"go/types"
	"iter"
	"strings"
)

// merger copies declarations into one package, with all of the module's types that they use. apidiff compares a type from another
// package only by name, so it would miss changes to it and report every move.
type merger struct {
	pkg   *types.Package
	named map[string]*types.Named
}

func newMerger() *merger {
	return &merger{types.NewPackage("merged", "merged"), map[string]*types.Named{}}
}

func (m *merger) declare(name string, o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		m.pkg.Scope().Insert(types.NewConst(0, m.pkg, name, m.clone(o.Type()), o.Val()))
	case *types.Var:
		m.pkg.Scope().Insert(types.NewVar(0, m.pkg, name, m.clone(o.Type())))
	case *types.Func:
		m.pkg.Scope().Insert(types.NewFunc(0, m.pkg, name, m.signature(nil, o.Signature())))
	case *types.TypeName:
		m.pkg.Scope().Insert(types.NewTypeName(0, m.pkg, name, m.clone(o.Type())))
	}
}

func (m *merger) clone(t types.Type) types.Type {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return m.cloneNamed(t)
	case *types.Pointer:
		return types.NewPointer(m.clone(t.Elem()))
	case *types.Slice:
		return types.NewSlice(m.clone(t.Elem()))
	case *types.Array:
		return types.NewArray(m.clone(t.Elem()), t.Len())
	case *types.Chan:
		return types.NewChan(t.Dir(), m.clone(t.Elem()))
	case *types.Map:
		return types.NewMap(m.clone(t.Key()), m.clone(t.Elem()))
	case *types.Signature:
		return m.signature(nil, t)
	case *types.Struct:
		return types.NewStruct(m.variables(t.Fields()), nil)
	case *types.Interface:
		var methods []*types.Func
		for f := range t.Methods() {
			methods = append(methods, types.NewFunc(0, m.pkg, f.Name(), m.signature(nil, f.Signature())))
		}
		return types.NewInterfaceType(methods, nil)
	default:
		return t
	}
}

func (m *merger) cloneNamed(t *types.Named) *types.Named {
	name := typeText(t)
	if !strings.HasPrefix(t.String(), module) {
		return t
	}
	if m.named[name] == nil {
		n := types.NewNamed(types.NewTypeName(0, m.pkg, name, nil), nil, nil)
		m.named[name] = n
		n.SetUnderlying(m.clone(t.Underlying()))
		for f := range t.Methods() {
			receiver := types.NewParam(0, m.pkg, "", m.clone(f.Signature().Recv().Type()))
			n.AddMethod(types.NewFunc(0, m.pkg, f.Name(), m.signature(receiver, f.Signature())))
		}
	}
	return m.named[name]
}

func (m *merger) signature(receiver *types.Var, s *types.Signature) *types.Signature {
	tuple := func(t *types.Tuple) *types.Tuple { return types.NewTuple(m.variables(t.Variables())...) }
	return types.NewSignatureType(receiver, nil, nil, tuple(s.Params()), tuple(s.Results()), s.Variadic())
}

func (m *merger) variables(all iter.Seq[*types.Var]) (clones []*types.Var) {
	for v := range all {
		clones = append(clones, types.NewField(0, m.pkg, v.Name(), m.clone(v.Type()), v.Embedded()))
	}
	return clones
}
