package api

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

// Declaration describes an operation: a request that can change something. Routes, OpenAPI, the console's permissions,
// the sentences of the event log and the manual's tables all come from it. After a change, run `go test ./server/api
// -run Generated -update`.
type Declaration struct {
	Name    string // the `what` of its events; stored, so it never changes
	Route   string
	Summary string
	// Roles may run it. Whatever creates or deletes guests, or names files on a host, is for administrators: the daemon
	// opens files as root.
	Roles   []auth.Role
	Level   int                 // the lowest cluster level that supports it
	Confirm string              // what has to be confirmed with its target's name, like "deleting a guest"
	Overlap conflicts.Operation // its row in the table of overlapping operations
	Task    tasks.Lane          // of its work, if that can outlast the request

	Audit   opinfo.Audit
	Aliases aliases // other names under which its variants and steps are logged or forwarded
	Quiet   bool    // a success is logged only if the action has recorded it: it is mostly a query, or keystrokes
	Secret  bool    // an error may quote a password or token, so only its code is logged

	replaces *resource     // the settings that it overwrites; its request then has a Revision
	goal     goal          // completes its task, unless a host runs and ends that
	anyGuest bool          // the guest in the route need not exist
	stream   *openapi.Body // the response, if it is not JSON
	upload   *upload       // the request, if it is not JSON
}

type aliases = map[string]opinfo.Audit

func logged(verb, past, object string, flags opinfo.Flags) opinfo.Audit {
	return opinfo.Audit{Verb: verb, Past: past, Object: object, Flags: flags}
}

// Allows reports whether users of a role may run the operation.
func (d *Declaration) Allows(role auth.Role) bool { return slices.Contains(d.Roles, role) }

// Operation is a Declaration with its request type.
type Operation[Q any] struct{ *Declaration }

// action makes the change that a check has prepared, and completes the response. nil: there is nothing to do.
type action func() error

// declared has the endpoints of all operations.
var declared []endpoint

// declare registers an operation. check validates the request, fills in the response of a dry run and returns the
// action. It must change nothing, because it is the dry run.
func declare[Q, A any](d Declaration, check func(c *call, q *Q, response *A) (action, error)) Operation[Q] {
	e := endpoint{pattern: d.Route, allow: d.Roles, operation: &d, doc: openapi.Operation{Summary: d.Summary, Request: openapi.JSON[Q](), Response: openapi.JSON[A]()}}
	if d.stream != nil {
		e.doc.Response = *d.stream
	}
	readRequest := read[Q]
	if d.upload != nil {
		e.doc.Request, e.doc.Query = openapi.Body{Media: octets}, d.upload.query
		readRequest = func(r *http.Request) (q Q, err error) {
			if err = cmp.Or(invalid(d.upload.parse(r, &q)), setOperator(r, &q)); err == nil {
				attemptOf(r).read(&q)
			}
			return q, err
		}
	}
	e.handle = func(s *Server, r *http.Request) (any, error) {
		var body bytes.Buffer
		if d.replaces != nil {
			r.Body = io.NopCloser(io.TeeReader(r.Body, &body))
		}
		q, err := readRequest(r)
		if err != nil {
			return nil, err
		}
		response := new(A)
		c := &call{Server: s, Guests: s.d.Guests(), envelope: envelopeOf(&q), op: &d, r: r, ctx: r.Context(), name: r.PathValue("name"), response: response}
		err = c.execute(func() (action, error) {
			if d.replaces != nil {
				if err := c.rebase(&q, body.Bytes()); err != nil {
					return nil, err
				}
			}
			return check(c, &q, response)
		})
		return c.response, err
	}
	declared = append(declared, e)
	return Operation[Q]{&d}
}

// Request is a call of an operation, ready for Server.Ask.
type Request struct {
	Method, Path string
	Body         any // points to the operation's request type
}

var pathVariable = regexp.MustCompile(`\{\w+\}`)

// Request addresses the operation to the guest, member or other target in its route, if it has one.
func (o Operation[Q]) Request(target string, q Q) Request {
	method, path, _ := strings.Cut(o.Route, " ")
	return Request{method, pathVariable.ReplaceAllLiteralString(path, url.PathEscape(target)), &q}
}

// SetDryRun turns the request into a dry run, or back.
func (r Request) SetDryRun(dry bool) {
	reflect.ValueOf(r.Body).Elem().FieldByName("DryRun").SetBool(dry)
}

// FromForm marks a request that has all settings of its operation, as they were at a revision. Other operations ignore it.
func (r Request) FromForm(revision string) Request {
	*field[string](r.Body, "Revision"), *field[bool](r.Body, "Reset") = revision, revision != ""
	return r
}
