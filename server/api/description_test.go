package api

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

// The description is one by the rules of OpenAPI, and has every route with those who may ask it, and every code of an error.
func TestTheDescriptionIsOpenAPI(t *testing.T) {
	text, err := json.Marshal(Description("test"))
	if err != nil {
		t.Fatal(err)
	}
	d, err := openapi3.NewLoader().LoadFromData(text)
	if err == nil {
		err = d.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for pattern, want := range allowed {
		method, path, _ := strings.Cut(pattern, " ")
		item := d.Paths.Value(path)
		if described := item != nil && item.GetOperation(method) != nil; described != isAPIPath(path) {
			t.Errorf("%s is described: %v", pattern, described)
		} else if described {
			roles := "anybody"
			if list, is := item.GetOperation(method).Extensions["x-roles"]; is {
				roles = strings.Trim(fmt.Sprint(list), "[]")
			}
			if roles != want {
				t.Errorf("%s is for %s, and is described as for %s", pattern, want, roles)
			}
		}
	}
	source, err := os.ReadFile("../../console/types.go")
	if err != nil {
		t.Fatal(err)
	}
	var codes []any
	for _, m := range regexp.MustCompile(`Code = "(\w+)"`).FindAllStringSubmatch(string(source), -1) {
		codes = append(codes, m[1])
	}
	if got := d.Components.Schemas["Error"].Value.Properties["code"].Value.Enum; !slices.Equal(got, codes) {
		t.Errorf("console has the codes %v, and server/api/openapi/openapi.go has %v", codes, got)
	}
}

// clientCall is what a method of console's client sends and expects. A nil type: the method does not show it.
type clientCall struct {
	method          string
	request, answer reflect.Type
	query           []string
}

// clientCalls calls every method of the client, with a value in each argument, and returns by route what has arrived.
func clientCalls(t *testing.T) map[string][]clientCall {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	arrived := make(chan *http.Request, 16)
	mux := http.NewServeMux()
	for _, e := range new(Server).endpoints() {
		mux.HandleFunc(e.pattern, func(w http.ResponseWriter, r *http.Request) { arrived <- r; w.WriteHeader(http.StatusTeapot) })
	}
	server := &http.Server{Handler: mux}
	go server.Serve(l)
	defer server.Close()

	calls := map[string][]clientCall{}
	for m, f := range reflect.ValueOf(console.NewClient(socket)).Methods() {
		if f.Type().NumIn() == 0 || !reflect.TypeOf(t.Context()).AssignableTo(f.Type().In(0)) {
			continue
		}
		c := clientCall{method: m.Name}
		arguments := []reflect.Value{reflect.ValueOf(t.Context())}
		for i := 1; i < f.Type().NumIn(); i++ {
			v := reflect.New(f.Type().In(i)).Elem()
			something(v, 2)
			if arguments = append(arguments, v); v.Kind() == reflect.Struct {
				c.request = v.Type()
			}
		}
		if out := f.Type().Out(0); out.Kind() == reflect.Pointer {
			c.answer = out.Elem()
		} else if out.Kind() == reflect.Slice {
			c.answer = out
		}
		if f.Type().IsVariadic() {
			f.CallSlice(arguments)
		} else {
			f.Call(arguments)
		}
		if len(arrived) == 0 {
			t.Errorf("console.Client.%s has sent nothing", m.Name)
		}
		for len(arrived) > 0 {
			r := <-arrived
			for name := range r.URL.Query() {
				c.query = append(c.query, name)
			}
			calls[r.Pattern] = append(calls[r.Pattern], c)
		}
	}
	return calls
}

// something makes a value differ from zero, down to a depth.
func something(v reflect.Value, depth int) {
	switch {
	case depth < 0 || !v.CanSet():
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1e9, 0)))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second))
	case v.Kind() == reflect.String:
		v.SetString("2026-12") // is a name, and a month
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		something(v.Elem(), depth)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.String:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		something(v.Index(0), depth)
	case v.Kind() == reflect.Struct:
		for _, f := range v.Fields() {
			something(f, depth-1)
		}
	}
}

// Every route is described with the types and the parameters with which console's client asks it.
func TestEveryRouteIsDescribed(t *testing.T) {
	calls := clientCalls(t)
	for _, o := range Routes() {
		if o.Summary == "" {
			t.Errorf("%s has no summary", o.Pattern)
		}
		for _, c := range calls[o.Pattern] {
			differs := func(client, declared reflect.Type) bool {
				return client != nil && declared != nil && client != declared
			}
			if differs(c.request, o.Request.Type) || differs(c.answer, o.Response.Type) {
				t.Errorf("%s: console.Client.%s has the types %v and %v", o.Pattern, c.method, c.request, c.answer)
			}
			for _, name := range c.query {
				if !slices.ContainsFunc(o.Query, func(p openapi.Parameter) bool { return p.Name == name }) {
					t.Errorf("%s takes ?%s=: add that to its line in routes.go", o.Pattern, name)
				}
			}
		}
	}
	if len(calls["/"]) > 0 {
		t.Errorf("the client asks for what is no route: %+v", calls["/"])
	}
}
