package api

import (
	"net/http"
	"reflect"
	"sync"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Some texts in responses may hold a secret, such as input typed for a guest or the output of a program that was given
// a password. Their fields are tagged `see:"operator"`. For roles other than operator and administrator they are
// replaced by hidden, at any depth.

const (
	seeTag = "see"
	hidden = "(operators see it)"
)

// seesAll reports whether the caller may read fields tagged for operators.
func seesAll(r *http.Request) bool {
	u, isUser := r.Context().Value(callerKey{}).(auth.User)
	return !isUser || u.Role == auth.Operator || u.Role == auth.Administrator
}

// visible returns a response redacted for the caller. It does not modify the original, which may share memory with the
// daemon.
func visible(r *http.Request, answer any) any {
	if answer == nil || seesAll(r) {
		return answer
	}
	return redact(reflect.ValueOf(answer)).Interface()
}

// redact returns v with its tagged fields hidden, copying only the parts that can contain one.
func redact(v reflect.Value) reflect.Value {
	if !hasHiddenField(v.Type()) || v.IsZero() {
		return v
	}
	c := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Pointer:
		c.Set(reflect.New(v.Type().Elem()))
		c.Elem().Set(redact(v.Elem()))
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice {
			c.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		}
		for i := range v.Len() {
			c.Index(i).Set(redact(v.Index(i)))
		}
	case reflect.Map:
		c.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for k, e := range v.Seq2() {
			c.SetMapIndex(k, redact(e))
		}
	case reflect.Struct:
		c.Set(v)
		for i := range v.NumField() {
			f := v.Type().Field(i)
			switch {
			case !f.IsExported(), v.Field(i).IsZero():
			case f.Tag.Get(seeTag) != "":
				c.Field(i).SetString(hidden)
			default:
				c.Field(i).Set(redact(v.Field(i)))
			}
		}
	}
	return c
}

// hiddenTypes caches the results of hasHiddenField.
var hiddenTypes sync.Map

// hasHiddenField reports whether values of a type may hold a tagged field.
func hasHiddenField(t reflect.Type) bool {
	if known, ok := hiddenTypes.Load(t); ok {
		return known.(bool)
	}
	found := searchHidden(t, map[reflect.Type]bool{})
	hiddenTypes.Store(t, found)
	return found
}

func searchHidden(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Array:
		return searchHidden(t.Elem(), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			if f.IsExported() && (f.Tag.Get(seeTag) != "" || searchHidden(f.Type, seen)) {
				return true
			}
		}
	}
	return false
}
