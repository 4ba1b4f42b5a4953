package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

// ifNoneMatch is the header with the revisions that the caller already has.
const ifNoneMatch = "If-None-Match"

// withRevision sets a status's revision and ETag, and reports whether the caller already has it. The status must
// already be redacted: a hash of hidden fields would allow guessing passwords offline. Other responses are returned
// unchanged.
func withRevision(h http.Header, r *http.Request, answer any) (_ any, known bool) {
	s, is := answer.(console.ClusterStatus)
	if !is || isFromPage(r) {
		return answer, false
	}
	s.Revision = revision(s)
	tag := `"` + s.Revision + `"`
	h.Set("ETag", "W/"+tag) // weak, because measurements change under it
	for given := range strings.SplitSeq(strings.Join(r.Header.Values(ifNoneMatch), ","), ",") {
		given = strings.TrimPrefix(strings.TrimSpace(given), "W/")
		known = known || given == tag || given == "*"
	}
	return s, known
}

// revision hashes a status without the measurements that change constantly.
func revision(s console.ClusterStatus) string {
	sum := sha256.New()
	to := json.NewEncoder(sum)
	for _, g := range s.Guests {
		g.Processes = slices.Clone(g.Processes)
		for i := range g.Processes {
			g.Processes[i].Status = g.Processes[i].Status.Steady()
		}
		_ = to.Encode(g) // what can't be encoded is not sent either
	}
	for _, m := range s.Members {
		m.FileSystems = nil // low space raises an alarm, which is included
		_ = to.Encode(m)
	}
	s.Guests, s.Members, s.RaftIndex = nil, nil, 0
	_ = to.Encode(s)
	return hex.EncodeToString(sum.Sum(nil)[:8])
}
