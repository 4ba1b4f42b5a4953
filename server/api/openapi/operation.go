package openapi

import (
	"reflect"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// Operation is what a route takes and gives.
type Operation struct {
	Pattern, Summary string
	Roles            []auth.Role // who may ask it; none: it wants no user's token
	Query            []Parameter
	Request, Answer  Body
	Tagged           bool // the answer has an ETag
}

// Body is that of a request or an answer.
type Body struct {
	Media string       // "": there is none
	Type  reflect.Type // nil: it is not one value of JSON
}

// Has reports that the body is a struct with such a field.
func (b Body) Has(field string) bool {
	if b.Type == nil || b.Type.Kind() != reflect.Struct {
		return false
	}
	_, has := b.Type.FieldByName(field)
	return has
}

// Parameter is one of a query.
type Parameter struct {
	Name, About string
	Type        reflect.Type
}

// JSON is a body with one value of type T.
func JSON[T any]() Body { return Body{"application/json", reflect.TypeFor[T]()} }
