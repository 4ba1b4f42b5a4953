package api

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
)

func aStatus() console.ClusterStatus {
	return console.ClusterStatus{
		Members: []console.Member{{Name: "a", FileSystems: []hostinfo.FileSystem{{}}}},
		Guests:  []console.Guest{{Name: "g", Processes: []console.Process{{Status: &ipc.Status{}}}}},
	}
}

func TestWhatIsNew(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*console.ClusterStatus)
		isNew  bool
	}{
		"epochs":         {func(s *console.ClusterStatus) { s.Guests[0].Processes[0].Status.Epochs++ }, false},
		"traffic":        {func(s *console.ClusterStatus) { s.Guests[0].Processes[0].Status.Traffic = &ipc.Traffic{NetSent: 1} }, false},
		"free space":     {func(s *console.ClusterStatus) { s.Members[0].FileSystems[0].FreeBytes++ }, false},
		"Raft's log":     {func(s *console.ClusterStatus) { s.RaftIndex++ }, false},
		"a state":        {func(s *console.ClusterStatus) { s.Guests[0].State = "solo" }, true},
		"a process":      {func(s *console.ClusterStatus) { s.Guests[0].Processes[0].Status.NoRoom = "full" }, true},
		"a member":       {func(s *console.ClusterStatus) { s.Members[0].State = "gone" }, true},
		"an alarm":       {func(s *console.ClusterStatus) { s.Alarms = []string{"fire"} }, true},
		"a guest's gone": {func(s *console.ClusterStatus) { s.Guests = nil }, true},
	} {
		s := aStatus()
		if c.change(&s); (revision(s) != revision(aStatus())) != c.isNew {
			t.Errorf("%s: new is %v", what, !c.isNew)
		}
	}
}

func TestWhoKnowsARevision(t *testing.T) {
	tag := `"` + revision(aStatus()) + `"`
	for header, want := range map[string]bool{"": false, `W/"other"`: false, "W/" + tag: true, tag: true, `"other", W/` + tag: true, "*": true} {
		r, h := httptest.NewRequest(http.MethodGet, "/api/v1/status", nil), http.Header{}
		r.Header.Set(ifNoneMatch, header)
		if _, known := withRevision(h, r, aStatus()); known != want || h.Get("ETag") != "W/"+tag {
			t.Errorf("%s: known is %v, with %v", header, known, h)
		}
	}
}
