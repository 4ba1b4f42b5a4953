package conflicts

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/manual/generated"
)

var update = flag.Bool("update", false, "rewrite the generated blocks of the manual")

func TestTheManualHasTheTable(t *testing.T) {
	for offline, columns := range map[bool][]Operation{false: onlineColumns, true: offlineColumns} {
		var want strings.Builder
		want.WriteString("| Request |")
		for _, c := range columns {
			fmt.Fprintf(&want, " %s |", c)
		}
		want.WriteString("\n|" + strings.Repeat("---|", len(columns)+1))
		for _, r := range table {
			if offline && r.offline == nil || !offline && r.online == nil {
				continue
			}
			fmt.Fprintf(&want, "\n| %s |", r.requested)
			for _, c := range columns {
				running := Running{Operation: c, Host: "a", Offline: offline}
				cell := Request{r.requested, "a"}.During(running)
				if cell != (Request{r.requested, "b"}).During(running) {
					cell += "¹"
				}
				fmt.Fprintf(&want, " %s |", cell)
			}
		}
		block := "online"
		if offline {
			block = "offline"
		}
		generated.Check(t, "../../../docs/tasks.md", block, want.String()+"\n", *update)
	}
}

func TestAdmit(t *testing.T) {
	copying := ipc.Status{Backup: &ipc.Backup{}}
	job := func(kind, guest, step string) []hostinfo.DiskJob {
		return []hostinfo.DiskJob{{Kind: kind, Guest: guest, Of: "g", Step: step}}
	}
	for name, c := range map[string]struct {
		facts     Facts
		requested Operation
		want      string
	}{
		"finished work":                        {Facts{GuestRuns: true, Status: ipc.Status{Backup: &ipc.Backup{Done: true}}, Jobs: []hostinfo.DiskJob{{Guest: "g", Done: true}}}, Backup, "[] <nil>"},
		"a snapshot is not also a backup":      {Facts{GuestRuns: true, Status: copying, Jobs: job(hostinfo.JobSnapshot, "g", "")}, Stop, "[the stop aborts the snapshot on b]"},
		"a snapshot holds the fork":            {Facts{GuestRuns: true, Jobs: job(hostinfo.JobSnapshot, "g", "copies the memory")}, Drill, "`pollux guest cancel g`"},
		"a clone is cancelled by its own name": {Facts{GuestRuns: true, Status: copying, Jobs: job(hostinfo.JobClone, "new", "")}, Backup, "`pollux guest cancel new`"},
		"a clone has finished reading":         {Facts{GuestRuns: true, Jobs: job(hostinfo.JobClone, "new", "writes the disks")}, Backup, "[] <nil>"},
		"a restore under another name":         {Facts{Jobs: job(hostinfo.JobRestore, "new", "")}, Start, "[] <nil>"},
		"a restore after the primary was lost": {Facts{GuestRuns: true, Jobs: job(hostinfo.JobRestore, "g", "")}, Start, "a restore of g is in progress on b"},
		"a manual backup":                      {Facts{Jobs: job(hostinfo.JobBackup, "g", "")}, Start, "wait for the backup on b] <nil>"},
		"a planned backup":                     {Facts{Planned: true, Jobs: job(hostinfo.JobBackup, "g", "")}, Start, "aborts the backup on b] <nil>"},
		"an export":                            {Facts{GuestRuns: true, Status: ipc.Status{Export: &ipc.Export{}}}, Drill, "are being exported on b"},
		"a drill":                              {Facts{GuestRuns: true, Drill: true}, Export, "`pollux guest drill g --stop`"},
	} {
		c.facts.Guest, c.facts.Host = "g", "b"
		if got := fmt.Sprint(Request{c.requested, "b"}.Admit(c.facts.Running())); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestForHosts(t *testing.T) {
	a := raftstate.Assignment{Mode: raftstate.Protected, Replica: raftstate.ProcessID{Host: "b"}, Spec: raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: 512}}}}
	for hosts, want := range map[string]Request{"a b c": {Move, ""}, "a c": {Move, "b"}, "a": {DropReplica, "b"}} {
		if got := ForHosts(a, strings.Fields(hosts)); got != want {
			t.Errorf("%s: got %v, want %v", hosts, got, want)
		}
	}
}
