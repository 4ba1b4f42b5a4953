package api

import (
	"net/http"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// maxDrillBytes limits the description of a switchover that is a test.
const drillMax = 200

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
	s.usedLog(r, &console.HistoryQuery{Guest: name, Kinds: []string{string(audit.Evidence)}})
	return report, nil
}

func checkDrill(words string) error {
	if len(words) > drillMax || textfmt.Text(words) != words || words != "" && strings.TrimSpace(words) == "" {
		return console.Errorf(console.CodeInvalid, "describe the test in one line of at most %d printable bytes", drillMax)
	}
	return nil
}
