package openapi

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// object is a JSON object in the document.
type object = map[string]any

// schemas builds JSON Schemas for Go types as encoding/json encodes them.
type schemas struct {
	named map[string]object
	types map[string]reflect.Type
	// inRequest is true while request types are described, which happens first. A request may omit any key, so a type
	// used in a request has no required keys, even if responses use it too.
	inRequest bool

	meanings meanings
}

// enums lists the types with a fixed set of values. Other strings with few values, like a guest's state, gain new ones
// between versions.
var enums = map[reflect.Type]any{reflect.TypeFor[auth.Role](): auth.Roles, reflect.TypeFor[console.Code](): codes}

func (s *schemas) of(t reflect.Type) object {
	switch {
	case t.Kind() == reflect.Pointer:
		return s.of(t.Elem())
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[time.Duration]():
		return object{"type": "integer", "format": "int64", "description": "nanoseconds"}
	case t.Kind() == reflect.Interface, t.Implements(reflect.TypeFor[json.Marshaler]()):
		return object{}
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case enums[t] != nil:
		return object{"type": "string", "enum": enums[t]}
	}
	switch t.Kind() {
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.String:
		return object{"type": "string"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number", "format": "double"}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return object{"type": "integer", "format": "int64"}
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		return object{"type": "integer", "format": "int64", "minimum": 0, "maximum": int64(1)<<t.Bits() - 1}
	case reflect.Uint, reflect.Uint64: // an incarnation uses all 64 bits
		return object{"type": "integer", "format": "uint64", "minimum": 0}
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": s.orNull(t.Elem())}
	case reflect.Map:
		if t.Elem().Kind() == reflect.Interface {
			return object{"type": "object", "additionalProperties": true}
		}
		return object{"type": "object", "additionalProperties": s.orNull(t.Elem())}
	case reflect.Struct:
		if t.Name() == "" {
			return s.keys(t)
		}
		return s.refer(t)
	}
	panic(fmt.Sprintf("%v has no form in JSON", t))
}

// orNull returns the schema of a value that is encoded even if it is nil.
func (s *schemas) orNull(t reflect.Type) object {
	o := s.of(t)
	if k := t.Kind(); k != reflect.Pointer && k != reflect.Slice && k != reflect.Map || len(o) == 0 {
		return o
	}
	if o["type"] == nil || o["enum"] != nil {
		return object{"anyOf": []object{o, {"type": "null"}}}
	}
	o["type"] = []any{o["type"], "null"}
	return o
}

// refer describes a type once, under its name or the one in schemaNames.
func (s *schemas) refer(t reflect.Type) object {
	name := cmp.Or(schemaNames[t], t.Name())
	switch known := s.types[name]; known {
	case nil:
		s.types[name] = t // before its fields, which may refer back to it
		s.named[name] = s.keys(t)
	case t:
	default:
		panic(fmt.Sprintf("%s of %s and of %s would both be called %s: add one to schemaNames", t.Name(), t.PkgPath(), known.PkgPath(), name))
	}
	return object{"$ref": "#/components/schemas/" + name}
}

// keys returns the schema of a struct.
func (s *schemas) keys(t reflect.Type) object {
	properties, always := s.fields(t)
	o := object{"type": "object", "properties": properties}
	if required := slices.DeleteFunc(slices.Sorted(maps.Keys(always)), func(key string) bool { return !always[key] }); len(required) > 0 && !s.inRequest {
		o["required"] = required
	}
	return o
}

// fields returns the keys of a struct, and whether each is always encoded. Its own fields take precedence over embedded
// ones.
func (s *schemas) fields(t reflect.Type) (properties object, always map[string]bool) {
	properties, always = object{}, map[string]bool{}
	for f := range t.Fields() {
		key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case f.Anonymous && key == "" && inner.Kind() == reflect.Struct:
			its, written := s.fields(inner)
			for key, o := range its {
				if properties[key] == nil {
					properties[key], always[key] = o, written[key] && inner == f.Type
				}
			}
		case f.IsExported() && key != "-":
			key = cmp.Or(key, f.Name)
			schema := s.of
			if always[key] = !strings.Contains(options, "omit"); always[key] {
				schema = s.orNull
			}
			o, text := schema(f.Type), s.meanings.ofKey(t, key)
			if unit, has := o["description"].(string); has {
				text += " In " + unit + "."
			}
			o["description"], properties[key] = text, o
		}
	}
	return properties, always
}

func title(word string) string { return strings.ToUpper(word[:1]) + word[1:] }
