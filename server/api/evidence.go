package api

import (
	"net/http"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// maxDrillBytes limits the description of a switchover that is a test.
const maxDrillBytes = 200

// evidence is derived from the event log, and requires access to it. It also works for deleted guests.
func (s *Server) evidence(r *http.Request) (any, error) {
	q, err := eventQuery(r.URL.Query())
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	report := s.d.Availability().Evidence(r.Context(), name, q.Until)
	if _, err := s.d.Node().Find(name); err != nil && !report.Knows() {
		return nil, err
	}
	s.recordLogUse(r, &console.HistoryQuery{Guest: name, Kinds: []string{string(audit.Evidence)}})
	return report, nil
}

func checkDrill(text string) error {
	if len(text) > maxDrillBytes || textfmt.Text(text) != text || text != "" && strings.TrimSpace(text) == "" {
		return console.Errorf(console.CodeInvalid, "describe the test in one line of at most %d printable bytes", maxDrillBytes)
	}
	return nil
}
