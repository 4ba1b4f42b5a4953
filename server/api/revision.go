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

// ifNoneMatch has the revisions that the caller knows already.
const ifNoneMatch = "If-None-Match"

// revised gives a status its revision, also as an ETag, and reports whether the caller knows that one. The status is as the caller may see it: a sum
// of more would let him try passwords. Other answers have none.
func revised(h http.Header, r *http.Request, answer any) (_ any, known bool) {
	s, is := answer.(console.ClusterStatus)
	if !is || ofPage(r) {
		return answer, false
	}
	s.Revision = revision(s)
	tag := `"` + s.Revision + `"`
	h.Set("ETag", "W/"+tag) // weak, because figures move under it
	for given := range strings.SplitSeq(strings.Join(r.Header.Values(ifNoneMatch), ","), ",") {
		given = strings.TrimPrefix(strings.TrimSpace(given), "W/")
		known = known || given == tag || given == "*"
	}
	return s, known
}

// revision is a sum of a status without the figures that move while nothing happens.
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
		m.FileSystems = nil // where room is short, there is an alarm
		_ = to.Encode(m)
	}
	s.Guests, s.Members, s.RaftIndex = nil, nil, 0
	_ = to.Encode(s)
	return hex.EncodeToString(sum.Sum(nil)[:8])
}
