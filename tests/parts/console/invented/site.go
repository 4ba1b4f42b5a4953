// Package invented is a fake cluster: it answers the pages' queries as the API does, and records the operations that
// they request. So pages can be viewed in states that a real cluster cannot be brought into quickly.
package invented

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/console"
)

// M is a JSON object.
type M = map[string]any

// Operation is an operation that a page has requested.
type Operation struct {
	Method, Path string
	Body         M
}

// Site answers questions.
type Site struct {
	mu         sync.Mutex
	docs       map[string]any // answers by path, without what is asked in the query
	operations []Operation
	Refuse     *console.Error // if set, operations fail with this error
}

// New makes a site in which nothing is known yet.
func New() *Site {
	return &Site{docs: map[string]any{"/session": M{"name": "anna", "role": "administrator"}}}
}

// Set gives an answer, until another one is given. path is what comes behind /api/v1.
func (s *Site) Set(path string, answer any) *Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.docs[path] = answer
	return s
}

// Operations returns all requested operations.
func (s *Site) Operations() []Operation {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]Operation{}, s.operations...)
}

// Ask is what api.Server does, but for the checks.
func (s *Site) Ask(_ *http.Request, method, path string, body, into any) error {
	path, _, _ = strings.Cut(strings.TrimPrefix(path, "/api/v1"), "?")
	s.mu.Lock()
	defer s.mu.Unlock()
	if method != http.MethodGet && !strings.HasSuffix(path, "/survey") { // which is a question
		o := Operation{Method: method, Path: path}
		if b, err := json.Marshal(body); err != nil || json.Unmarshal(b, &o.Body) != nil {
			return console.Errorf(console.CodeInvalid, "the body of %s %s is no object", method, path)
		}
		s.operations = append(s.operations, o)
		if s.Refuse != nil {
			return s.Refuse
		}
	}
	doc, known := s.docs[path]
	if _, list := doc.([]any); list && method != http.MethodGet { // the list at a path is not the response to an operation on it
		known = false
	}
	switch {
	case !known && method == http.MethodGet && strings.HasPrefix(path, "/guests/"):
		return console.Errorf(console.CodeNoSuchGuest, "there is no guest %s", strings.TrimPrefix(path, "/guests/"))
	case !known && method == http.MethodGet:
		return console.Errorf(console.CodeInvalid, "there is no %s %s", method, path)
	case into == nil || !known:
		return nil
	}
	if e, is := doc.(*console.Error); is {
		return e
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return err
	}
	if to, raw := into.(io.Writer); raw {
		if text, is := doc.(string); is {
			b = []byte(text)
		}
		_, err := to.Write(b)
		return err
	}
	return json.Unmarshal(b, into)
}
