package api

import (
	"net/http"
	"strings"

	"github.com/pollux-ha/pollux/server/api/openapi"
)

// Description returns the OpenAPI document of this version's API, ready for encoding/json.
func Description(version string) map[string]any { return openapi.Describe(Routes(), version) }

// Routes returns all routes except those of the web console.
func Routes() (routes []openapi.Operation) {
	for _, e := range new(Server).endpoints() {
		if _, path, _ := strings.Cut(e.pattern, " "); isAPIPath(path) {
			e.doc.Pattern, e.doc.Roles = e.pattern, e.allow
			routes = append(routes, e.doc)
		}
	}
	return routes
}

func (s *Server) description(*http.Request) (any, error) { return Description(s.d.Version()), nil }
