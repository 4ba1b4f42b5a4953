package api

import (
	"net/http"
	"reflect"

	"github.com/pollux-ha/pollux/internal/base/refusal"
)

func (s *Server) support(r *http.Request) (any, error) {
	name := r.PathValue("name")
	if _, known := s.d.Node().Member(name); !known && name != s.d.Name() { // a member that is still joining knows nobody
		return nil, refusal.NoMember(name)
	}
	return s.d.Support(r.Context(), name)
}

// AsViewer returns a copy of an answer without the texts that only operators may see.
func AsViewer(answer any) any { return veil(reflect.ValueOf(answer)).Interface() }
