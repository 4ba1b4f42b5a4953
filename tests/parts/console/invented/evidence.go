package invented

import (
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// WithEvidence gives a guest a failover in term 5 of which both hosts have a record, one in term 7 after a power loss,
// and a drill.
func (s *Site) WithEvidence(guest string, now time.Time) *Site {
	logs := evidence.Logs{Read: []string{"a", "b", "w"}, Remarks: []string{"Made by a, of the event logs of a, b, w."}}
	add := func(host string, kind audit.Kind, term raftstate.Term, ago time.Duration, detail M) {
		logs.Events = append(logs.Events, audit.Event{
			Seq: uint64(4700 + len(logs.Events)), Time: now.Add(-ago), Host: host, Kind: kind, Guest: guest, Term: uint64(term), Detail: detail,
			Hash: "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
		})
	}
	for _, t := range []struct {
		from, to string
		term     raftstate.Term
		ago      time.Duration
	}{{"a/1", "b/2", 5, 240 * time.Hour}, {"b/2", "a/3", 7, time.Hour}} {
		add(t.to[:1], audit.Evidence, t.term, t.ago, evidence.Survivor{
			Process: t.to, Term: t.term, Mode: raftstate.Solo, Cause: "silence on the <b>stream", From: t.from, FromPrimaryTerm: t.term - 2, FromTerm: t.term - 1,
			Acked: 812_004, Epoch: 812_004, Digest: "5d41402abc4b2a76b9719d911017c592", Resent: 6,
			DetectUS: new(int64(100_400)), DecideUS: new(int64(2100)), ActivateUS: new(int64(1300)), AnnounceUS: new(int64(800)),
		}.Detail())
		add("w", audit.Assignment, t.term, t.ago, M{"index": 90 + t.term, "change": "promote", "mode": "solo", "primary": t.to, "from_primary": t.from})
	}
	add("a", audit.Evidence, 5, 239*time.Hour, evidence.Loser{Process: "a/1", PrimaryTerm: 3, Captured: 812_006, Acked: 812_003, Released: 812_003, Dropped: 9}.Detail())
	add("b", audit.Drill, 6, 24*time.Hour, M{"outcome": "passed"})
	return s.Set("/guests/"+guest+"/evidence", evidence.Join(guest, logs))
}
