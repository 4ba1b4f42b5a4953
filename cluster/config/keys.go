package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
)

// keyLocation is the position of a key in the file.
type keyLocation struct {
	table []string // path of its table from the top level
	key   string
	in    reflect.Type // type of the table: a struct, or a map keyed by name
	kind  reflect.Type // type of the key's value
}

func (p keyLocation) String() string { return strings.Join(append(slices.Clone(p.table), p.key), ".") }

// walk visits all leaf keys.
func walk(file map[string]any, visit func(keyLocation, any)) {
	var descend func(table []string, in reflect.Type, keys map[string]any)
	descend = func(table []string, in reflect.Type, keys map[string]any) {
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			p := keyLocation{table: table, key: key, in: in}
			if in.Kind() == reflect.Map {
				p.kind = in.Elem()
			} else if f, ok := field(in, key); ok {
				p.kind = f
			} else {
				continue
			}
			if below, ok := keys[key].(map[string]any); ok && (p.kind.Kind() == reflect.Struct || p.kind.Kind() == reflect.Map) {
				descend(append(slices.Clone(table), key), p.kind, below)
			} else {
				visit(p, keys[key])
			}
		}
	}
	descend(nil, reflect.TypeFor[Config](), file)
}

// misplacedKeys finds keys that are not read as their names suggest: settings that follow a table of names, such as
// [bridges], and keys that appear twice in different case.
func misplacedKeys(file map[string]any) (warnings []string) {
	last := map[string]string{}
	walk(file, func(p keyLocation, v any) {
		if p.in.Kind() == reflect.Map {
			text, _ := v.(string)
			_, err := time.ParseDuration(text)
			setting, _ := field(typeOf(p.table[:len(p.table)-1]), p.key)
			number := setting == reflect.TypeFor[Duration]() && err != nil // a fence agent may have a parameter "timeout", in seconds
			if hint := placementHint(p.table, p.key); hint != "" && !number {
				warnings = append(warnings, fmt.Sprintf("%s: %s is read as a name here, not as a setting. %s", p, p.key, hint))
			}
			return
		}
		folded := strings.ToLower(p.String())
		if other, twice := last[folded]; twice {
			warnings = append(warnings, fmt.Sprintf("%s and %s are the same key, and the last one in the file applies: remove the other", other, p))
		}
		last[folded] = p.String()
	})
	return warnings
}

// placementHint returns advice on where a key found in this table belongs, or "" if it belongs nowhere else. It
// searches the enclosing tables and the top level. For a table of names it searches only the immediate parent.
func placementHint(table []string, key string) string {
	const before = "If you mean the setting of that name, move it up: "
	for n := range slices.Backward(table) {
		in := typeOf(table[:n])
		if in == nil || in.Kind() != reflect.Struct {
			continue
		}
		if f, ok := field(in, key); !ok || f.Kind() == reflect.Struct || f.Kind() == reflect.Map { // a table can follow any other
			if names := typeOf(table); names != nil && names.Kind() == reflect.Map {
				return ""
			}
			continue
		}
		if n == 0 {
			return before + "it belongs above the first [table]"
		}
		return before + "it belongs in [" + strings.Join(table[:n], ".") + "], above its subtables"
	}
	return ""
}

// typeOf returns the type that a table is decoded into, or nil if there is no such table.
func typeOf(table []string) reflect.Type {
	t := reflect.TypeFor[Config]()
	for _, key := range table {
		switch t.Kind() {
		case reflect.Map:
			t = t.Elem() // the key is a name
		case reflect.Struct:
			next, ok := field(t, key)
			if !ok {
				return nil
			}
			t = next
		default:
			return nil
		}
	}
	return t
}

// allowed lists the keys of a table.
func allowed(table []string) []string {
	t := typeOf(table)
	if t == nil || t.Kind() != reflect.Struct && (t.Kind() != reflect.Map || t.Elem().Kind() != reflect.Struct) {
		return []string{"nothing of that kind"}
	}
	if t.Kind() == reflect.Map {
		return []string{"tables, by name"}
	}
	var keys []string
	for i := range t.NumField() {
		if key := keyOf(t.Field(i)); key != "-" && key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyOf returns a field's TOML key.
func keyOf(f reflect.StructField) string {
	key, _, _ := strings.Cut(f.Tag.Get("toml"), ",")
	return key
}

// field returns the type of a key's field. Like the decoder, it ignores case.
func field(t reflect.Type, key string) (reflect.Type, bool) {
	if t == nil || t.Kind() != reflect.Struct {
		return nil, false
	}
	for i := range t.NumField() {
		if k := keyOf(t.Field(i)); k != "-" && k != "" && strings.EqualFold(k, key) {
			return t.Field(i).Type, true
		}
	}
	return nil, false
}
