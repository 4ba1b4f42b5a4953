package surface

import (
	"cmp"
	"go/types"
	"reflect"
	"strings"
)

// schema describes encoded documents, in lines of tab-separated columns: OBJECT KEY SHAPE [optional].
// A shape is a scalar, the name of another object, []SHAPE or {}SHAPE (a map). The keys of objects that begin with @ are whole documents.
type schema struct {
	tag   string // json or toml
	lines []string
	seen  map[string]bool
}

func newSchema(tag string) *schema { return &schema{tag: tag, seen: map[string]bool{}} }

func (s *schema) add(columns ...string) { s.lines = append(s.lines, strings.Join(columns, "\t")) }

// shape returns the shape of t and adds the objects in it. name is used for an anonymous struct.
func (s *schema) shape(t types.Type, name string) string {
	if n, ok := types.Unalias(t).(*types.Named); ok {
		name = typeText(n)
		methods := types.NewMethodSet(types.NewPointer(n))
		switch {
		case name == "cluster/link.Status": // in 0.5.0, where its MarshalJSON follows the tags
		case methods.Lookup(nil, "MarshalText") != nil:
			return "string"
		case methods.Lookup(nil, "MarshalJSON") != nil:
			return "any"
		}
	}
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return s.shape(u.Elem(), name)
	case *types.Map:
		return "{}" + s.shape(u.Elem(), name)
	case *types.Array:
		return "[]" + s.shape(u.Elem(), name)
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			return "base64"
		}
		return "[]" + s.shape(u.Elem(), name)
	case *types.Struct:
		if !s.seen[name] {
			s.seen[name] = true
			s.addFields(name, u)
		}
		return name
	case *types.Basic:
		switch {
		case u.Info()&types.IsString != 0:
			return "string"
		case u.Info()&types.IsBoolean != 0:
			return "bool"
		case u.Info()&types.IsNumeric != 0:
			return "number"
		}
	}
	return "any"
}

// addFields flattens embedded structs breadth first, because an outer field hides an embedded one.
func (s *schema) addFields(object string, outer *types.Struct) {
	taken := map[string]bool{}
	for queue := []*types.Struct{outer}; len(queue) > 0; queue = queue[1:] {
		for i := range queue[0].NumFields() {
			f, tag := queue[0].Field(i), reflect.StructTag(queue[0].Tag(i)).Get(s.tag)
			key, options, _ := strings.Cut(tag, ",")
			t := f.Type().Underlying()
			if p, ok := t.(*types.Pointer); ok {
				t = p.Elem().Underlying()
			}
			if inner, ok := t.(*types.Struct); ok && f.Embedded() && key == "" {
				queue = append(queue, inner)
				continue
			}
			if key = cmp.Or(key, f.Name()); tag == "-" || !f.Exported() || taken[key] {
				continue
			}
			taken[key] = true
			shape := s.shape(f.Type(), object+"."+key)
			if strings.Contains(options, "string") {
				shape = "string"
			}
			if s.tag == "json" && strings.Contains(options, "omit") {
				shape += "\toptional"
			}
			s.add(object, key, shape)
		}
	}
}

func typeText(t types.Type) string { return strings.ReplaceAll(types.TypeString(t, nil), module, "") }
