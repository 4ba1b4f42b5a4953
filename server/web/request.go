package web

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// run calls an operation as the user of r. into may be nil.
func (w *Web) run(r *http.Request, q api.Request, into any) error {
	return w.api.Ask(r, q.Method, q.Path, q.Body, into)
}

func (v *pageRequest) run(q api.Request, into any) error { return v.web.run(v.Request, q, into) }

// binding ties a form about a T to an operation.
type binding[T any] struct {
	permission
	request func(name string, t T, q url.Values) (api.Request, error)
}

// bind builds the operation's request from the submitted form.
func bind[T, Q any](op api.Operation[Q], body func(T, *formValues) Q) binding[T] {
	return binding[T]{op, func(name string, t T, q url.Values) (api.Request, error) {
		values := &formValues{Values: q}
		request := op.Request(name, body(t, values))
		return request, values.err
	}}
}

// constant always sends the same request about a guest.
func constant[Q any](op api.Operation[Q], q Q) binding[*console.Guest] {
	return bind(op, func(*console.Guest, *formValues) Q { return q })
}

// needs replaces the permission, for a request that fewer roles may send than its operation allows.
func (b binding[T]) needs(p permission) binding[T] { return binding[T]{p, b.request} }

// revisionKey is that of the operation; empty if it replaces nothing.
func (b binding[T]) revisionKey() string {
	if op, is := b.permission.(interface{ RevisionKey() string }); is {
		return op.RevisionKey()
	}
	return ""
}

// noWait is for operations whose progress the next page shows.
var noWait = console.Wait{WaitSeconds: -1}

// formValues reads a submitted form and keeps the first error.
type formValues struct {
	url.Values
	err error
}

func (f *formValues) text(name string) string   { return strings.TrimSpace(f.Get(name)) }
func (f *formValues) list(name string) []string { return split(f.Get(name)) }

// number reads a field as a multiple of unit. An empty one is 0.
func (f *formValues) number(name string, unit float64) float64 {
	if f.Get(name) == "" {
		return 0
	}
	n, err := parseNumber(f.Values, name, unit)
	f.err = cmp.Or(f.err, err)
	return n
}

// reject reports that a field's value is wrong.
func (f *formValues) reject(name, format string, a ...any) {
	f.err = cmp.Or(f.err, wrongField(name, console.CodeInvalid, format, a...))
}
