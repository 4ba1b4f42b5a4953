package openapi

import (
	"reflect"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Operation describes a route's request and response.
type Operation struct {
	Pattern, Summary  string
	Roles             []auth.Role // who may call it; empty: no user token is needed
	Query             []Parameter
	Request, Response Body
	HasETag           bool
}

// Body describes the body of a request or response.
type Body struct {
	Media string       // empty if there is no body
	Type  reflect.Type // nil unless the body is a single JSON value
}

// Has reports whether the body is a struct with the field.
func (b Body) Has(field string) bool {
	if b.Type == nil || b.Type.Kind() != reflect.Struct {
		return false
	}
	_, has := b.Type.FieldByName(field)
	return has
}

// Parameter is a query parameter.
type Parameter struct {
	Name, About string
	Type        reflect.Type
}

// JSON returns a body with one value of type T.
func JSON[T any]() Body { return Body{"application/json", reflect.TypeFor[T]()} }
