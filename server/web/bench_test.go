package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// BenchmarkOverview renders the overview of a cluster with 1,000 guests from the API's answers: what each open page
// costs a member per second beyond those answers, and what a browser has to load for its first view.
func BenchmarkOverview(b *testing.B) {
	w := New(invented.Many(1000), nil)
	size := 0
	for b.Loop() {
		w.cache = newResponseCache()
		a := httptest.NewRecorder()
		w.ServeHTTP(a, httptest.NewRequest(http.MethodGet, "/", nil))
		size = a.Body.Len()
	}
	b.ReportMetric(float64(size), "bytes/page")
}
