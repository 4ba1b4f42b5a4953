package web

import (
	"net/url"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/console"
)

// viewEvidence shows the evidence of one failover of a guest, and lists its other failovers and tests.
func viewEvidence(v *pageRequest) (*view, error) {
	name, r := v.PathValue("name"), &console.Evidence{}
	if err := v.get("/guests/"+url.PathEscape(name)+"/evidence", r); err != nil {
		return nil, err
	}
	var term uint64
	asked := v.URL.Query().Get("term")
	if asked != "" {
		term, _ = strconv.ParseUint(asked, 10, 64) // 0 matches no term
	}
	p := evidence.Page{Report: r, Shown: r.Of(term)}
	if asked != "" && (term == 0 || p.Shown == nil) {
		return nil, &console.Error{Code: codeNoPage, Message: "No failover or switchover started that term."}
	}
	o := &view{Heading: "Evidence for " + name, Lead: "No failover or switchover is recorded for this guest.", Tone: toneNeutral, Zone: "UTC", Body: p} // it is printed, and read elsewhere
	if p.Shown != nil {
		o.Lead = p.Shown.Summary
		o.Tone = map[evidence.Basis]tone{evidence.Measured: toneOK, evidence.Rule: toneNeutral, evidence.Unknown: toneWarning, evidence.Contradicted: toneCritical}[p.Shown.Move.Basis]
	}
	return o, nil
}
