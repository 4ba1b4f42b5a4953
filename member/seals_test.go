package member

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/availability/observer"
	"github.com/pollux-ha/pollux/console"
)

// isProven has the first member make an archive. It proves everything that the members' logs have held, and no member
// has found anything wrong with them.
func isProven(t *testing.T, members ...*machine) {
	t.Helper()
	var keys []byte
	hashes := map[string]bool{}
	for _, m := range members {
		m.eventually("it holds the logs of all", func() bool {
			s, err := m.client.Seals(t.Context())
			if err != nil {
				return false
			}
			if len(s.Findings) > 0 {
				t.Fatalf("%s: a false alarm: %+v", m.cfg.Name, s.Findings)
			}
			own := slices.IndexFunc(s.Logs, func(l console.SealedLog) bool { return l.Member == m.cfg.Name && l.Current })
			if own < 0 || len(slices.DeleteFunc(slices.Clone(s.Logs), func(l console.SealedLog) bool { return !l.Current })) != 2*len(members) {
				return false
			}
			keys = append(keys, s.Logs[own].Key+"\n"...)
			return true
		})
		for e, err := range audit.Read(m.cfg.EventLog(), audit.Filter{}) {
			if err != nil {
				t.Fatal(err)
			}
			hashes[e.Hash] = true
		}
	}
	trusted, err := archive.ParseKeys(keys)
	if err != nil {
		t.Fatal(err)
	}
	first := members[0]
	for _, bad := range []string{" ", "two\nlines", strings.Repeat("x", 501)} {
		if _, err := first.client.Archive(t.Context(), console.ArchiveRequest{For: bad}); !isCode(err, console.CodeInvalid) {
			t.Errorf("an archive for %q: %v", bad, err)
		}
	}
	if _, err := first.client.Accept(t.Context(), console.AcceptRequest{Name: first.cfg.Name, Reason: "it was me"}); !isCode(err, console.CodeRefused) {
		t.Errorf("a member accepts its own log: %v", err)
	}
	var r *archive.Report
	first.eventually("all confirm an archive, by which the guest is protected", func() bool { // on a busy machine one may seem to be away
		dir := t.TempDir()
		packed, err := first.client.Archive(t.Context(), console.ArchiveRequest{For: "visit 4711"})
		if err != nil {
			t.Fatal(err)
		}
		defer packed.Close()
		if err := archive.Unpack(packed, dir); err != nil {
			t.Fatal(err)
		}
		r, err = archive.Verify(os.DirFS(dir), archive.Trust{Keys: trusted, For: "visit 4711"})
		if err != nil && !strings.Contains(err.Error(), "no second member") {
			t.Fatal(err)
		}
		if err != nil || len(r.Confirmed) < len(members) {
			return false
		}
		h, err := observer.OfArchive(r, r.At)
		if err != nil {
			t.Fatal(err)
		}
		seen := h.Of("g", time.Time{}, r.At)
		return len(seen) > 0 && seen[len(seen)-1].State == availability.Protected && seen[len(seen)-1].To.Equal(r.At)
	})
	for e, err := range r.Events(audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		delete(hashes, e.Hash)
	}
	if len(hashes) > 0 || slices.ContainsFunc(r.Notes, func(n string) bool { return !strings.HasPrefix(n, "no other member has cosigned the last") }) {
		t.Errorf("%d events are missing in %+v", len(hashes), r)
	}
}

// isAccepted waits for the others' alarms about a member whose event log was replaced, and ends them.
func isAccepted(t *testing.T, member string, others ...*machine) {
	t.Helper()
	first := others[0]
	for _, m := range others {
		first.eventually("it is an alarm of "+m.cfg.Name, func() bool {
			return strings.Contains(first.alarms(), m.cfg.Name+": the events of "+member+" are no longer what it had signed")
		})
	}
	first.eventually("all are reached", func() bool {
		done, err := first.client.Accept(t.Context(), console.AcceptRequest{Name: member, Reason: "a test", Operator: "ada"})
		return err == nil && len(done.Away) == 0
	})
	for _, m := range others {
		s, err := m.client.Seals(t.Context())
		log, _ := os.ReadFile(m.cfg.EventLog())
		if err != nil || len(s.Findings) == 0 || !s.Findings[0].Accepted || !strings.Contains(string(log), `"what":"rewritten"`) || !strings.Contains(string(log), `"reason":"a test"`) {
			t.Errorf("%s: %+v, %v\n%s", m.cfg.Name, s, err, log)
		}
	}
}
