package api

import (
	"net/http"
	"strings"

	"github.com/pollux-ha/pollux/server/api/openapi"
)

// Description is the OpenAPI document of this program's API, for encoding/json.
func Description(version string) map[string]any { return openapi.Describe(Routes(), version) }

// Routes are all routes but those of pages.
func Routes() (routes []openapi.Operation) {
	for _, e := range new(Server).endpoints() {
		if _, path, _ := strings.Cut(e.pattern, " "); ofAPI(path) {
			e.doc.Pattern, e.doc.Roles = e.pattern, e.allow
			routes = append(routes, e.doc)
		}
	}
	return routes
}

func (s *Server) description(*http.Request) (any, error) { return Description(s.d.Version()), nil }
