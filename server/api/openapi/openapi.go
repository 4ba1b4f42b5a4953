// Package openapi generates the OpenAPI 3.1 description of the API. The routes and their roles come from package api,
// and the schemas from the Go types that are sent.
package openapi

import (
	_ "embed"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

//go:embed about.txt
var about string

// codes lists all error codes.
var codes = []console.Code{
	console.CodeInvalid, console.CodeNoSuchGuest, console.CodeExists, console.CodeNoQuorum, console.CodeUnprotected, console.CodeTimeout,
	console.CodeUnknown, console.CodeNeedsConfirmation, console.CodeRefused, console.CodeOutdated, console.CodeUnauthorized, console.CodeForbidden, console.CodeTooMany,
	console.CodeUnavailable, console.CodeFailed,
}

// failures describes the HTTP error statuses.
var failures = map[int]string{
	http.StatusBadRequest:           "The request is malformed or invalid.",
	http.StatusUnauthorized:         "The token is missing or invalid.",
	http.StatusForbidden:            "Permission denied for the user's role.",
	http.StatusNotFound:             "Guest not found.",
	http.StatusConflict:             "The request conflicts with the current state. The message gives the reason.",
	http.StatusPreconditionRequired: "The operation is destructive, and `confirm` does not match the name.",
	http.StatusTooManyRequests:      "Too many requests. Retry after the number of seconds in the Retry-After header.",
	http.StatusInternalServerError:  "Any other failure.",
	http.StatusServiceUnavailable:   "There is no quorum, or a required member is unreachable.",
	http.StatusGatewayTimeout:       "The operation timed out, or its outcome is unknown. Check the state before retrying.",
}

// Describe returns the OpenAPI document for the routes, ready for encoding/json.
func Describe(routes []Operation, version string) map[string]any {
	return describe(routes, version, newMeanings())
}

func describe(routes []Operation, version string, m meanings) object {
	s := &schemas{meanings: m, named: map[string]object{}, types: map[string]reflect.Type{}, inRequest: true}
	for _, o := range routes {
		s.content(o.Request)
	}
	s.inRequest = false
	paths := map[string]object{}
	for _, o := range routes {
		method, path, _ := strings.Cut(o.Pattern, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = s.operation(method, path, o.Roles, o)
	}
	responses := object{}
	for status, means := range failures {
		with := slices.DeleteFunc(slices.Clone(codes), func(c console.Code) bool { return c.HTTPStatus() != status })
		responses[failureName(status)] = object{"description": fmt.Sprintf("%s Codes: %s.", means, joined(with)), "content": s.content(JSON[console.Error]())}
	}
	return object{
		"openapi": "3.1.0",
		"info":    object{"title": "Pollux", "version": version, "description": about, "license": object{"name": "Apache 2.0", "identifier": "Apache-2.0"}},
		"servers": []object{{"url": "https://{member}:{port}", "variables": object{
			"member": object{"default": "a", "description": "member name"}, "port": object{"default": "7702", "description": "port of its api_address"},
		}}},
		"paths": paths,
		"components": object{"schemas": s.named, "responses": responses, "securitySchemes": object{
			"user": object{"type": "http", "scheme": "bearer", "description": "An API token from `pollux user add`, or a session token."},
			"site": object{"type": "http", "scheme": "bearer", "description": "A token from `pollux site accept`."},
		}},
	}
}

func (s *schemas) operation(method, path string, roles []auth.Role, o Operation) object {
	words := strings.Split(strings.TrimPrefix(strings.TrimPrefix(path, "/api/v1"), "/"), "/")
	d := object{"operationId": operationID(method, words), "summary": o.Summary, "tags": []string{strings.TrimSuffix(words[0], ".json")}, "security": []object{}}
	who := "No authentication required."
	switch {
	case len(roles) > 0:
		d["security"], d["x-roles"], who = []object{{"user": []string{}}}, roles, "Roles: "+joined(roles)+"."
	case words[0] == "deposit":
		d["security"], who = []object{{"site": []string{}}}, "Requires the sending site's token."
	}
	d["description"] = strings.TrimSpace(who + "\n\n" + s.meanings.lookup(o.Pattern))
	var parameters []object
	for i, w := range words {
		if name := strings.Trim(w, "{}"); name != w {
			parameters = append(parameters, object{"name": name, "in": "path", "description": pathParameter(words[i-1], name), "required": true, "schema": object{"type": "string"}})
		}
	}
	for _, p := range o.Query {
		parameters = append(parameters, object{"name": p.Name, "in": "query", "description": p.About, "schema": s.of(p.Type)})
	}
	if o.HasETag {
		parameters = append(parameters, object{"name": "If-None-Match", "in": "header", "description": "the ETag of an earlier response", "schema": object{"type": "string"}})
	}
	if len(parameters) > 0 {
		d["parameters"] = parameters
	}
	if o.Request.Media != "" {
		d["requestBody"] = object{"content": s.content(o.Request)}
	}
	responses := object{"200": object{"description": "Success.", "content": s.content(o.Response)}}
	if o.Response.Media == "" {
		responses = object{"101": object{"description": "The connection switches to another protocol."}}
	}
	if o.HasETag {
		responses["304"] = object{"description": "Not modified."}
	}
	for status := range failures {
		aboutNoGuest := method == http.MethodGet && !strings.HasPrefix(path, "/api/v1/guests/")
		if status == http.StatusNotFound && aboutNoGuest || status == http.StatusPreconditionRequired && !o.Request.Has("Confirm") {
			continue
		}
		responses[strconv.Itoa(status)] = object{"$ref": "#/components/responses/" + failureName(status)}
	}
	d["responses"] = responses
	return d
}

func (s *schemas) content(b Body) object {
	if b.Type == nil {
		return object{b.Media: object{}}
	}
	return object{b.Media: object{"schema": s.orNull(b.Type)}}
}

// operationID names an operation for generated clients. It depends only on the route, so it is stable: POST
// /guests/{name}/start is postGuestStart.
func operationID(method string, words []string) string {
	id := strings.ToLower(method)
	for _, w := range words {
		if strings.HasPrefix(w, "{") {
			id = strings.TrimSuffix(id, "s")
			continue
		}
		for part := range strings.FieldsFuncSeq(w, func(r rune) bool { return r == '-' || r == '.' }) {
			id += title(part)
		}
	}
	return id
}

func failureName(status int) string { return strings.ReplaceAll(http.StatusText(status), " ", "") }

func joined[T ~string](words []T) string {
	all := make([]string, len(words))
	for i, w := range words {
		all[i] = string(w)
	}
	return strings.Join(all, ", ")
}
