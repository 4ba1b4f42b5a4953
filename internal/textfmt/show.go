package textfmt

import "reflect"

// Show calls show while every string reachable from v is escaped by Text, in fields, slices, maps and map keys. No
// overlooked field can then forge a table that show prints. v is a pointer, slice or map, and is restored afterwards.
// Unexported fields and byte slices are not escaped.
func Show(v any, show func()) {
	switch v := reflect.ValueOf(v); v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			defer swap(v.Elem())()
		}
	case reflect.Slice:
		for i := range v.Len() {
			defer swap(v.Index(i))()
		}
	case reflect.Map:
		original := reflect.MakeMapWithSize(v.Type(), v.Len())
		copyMap(original, v, func(v reflect.Value) reflect.Value { return v })
		v.Clear()
		copyMap(v, original, cleaned)
		defer func() {
			v.Clear()
			copyMap(v, original, func(v reflect.Value) reflect.Value { return v })
		}()
	}
	show()
}

// swap escapes v in place, and returns a function that restores it.
func swap(v reflect.Value) (back func()) {
	original := reflect.New(v.Type()).Elem()
	original.Set(v)
	clean(v)
	return func() { v.Set(original) }
}

func copyMap(to, from reflect.Value, as func(reflect.Value) reflect.Value) {
	for i := from.MapRange(); i.Next(); {
		to.SetMapIndex(as(i.Key()), as(i.Value()))
	}
}

// clean escapes v in place. It copies whatever v points to, which the original still shares.
func clean(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			clean(v.Field(i))
		}
		return
	case reflect.Array:
		for i := range v.Len() {
			clean(v.Index(i))
		}
		return
	}
	if !v.CanSet() || v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(Text(v.String()))
	case reflect.Pointer:
		v.Set(cleaned(v.Elem()).Addr())
	case reflect.Interface:
		v.Set(cleaned(v.Elem()))
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		list := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(list, v)
		for i := range list.Len() {
			clean(list.Index(i))
		}
		v.Set(list)
	case reflect.Map:
		all := reflect.MakeMapWithSize(v.Type(), v.Len())
		copyMap(all, v, cleaned)
		v.Set(all)
	}
}

// cleaned returns an escaped, settable copy of v.
func cleaned(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	clean(c)
	return c
}
