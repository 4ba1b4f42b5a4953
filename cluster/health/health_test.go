package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

var (
	onA = raftstate.ProcessID{Host: "a", Incarnation: 1}
	onB = raftstate.ProcessID{Host: "b", Incarnation: 2}
)

// facts are those of a guest in term 5 with its primary on a and its replica on b, all well; w is the witness.
func facts(change ...func(*Facts)) Facts {
	f := Facts{
		Guest: raftstate.Assignment{
			Guest: "ehr", Term: 5, Mode: raftstate.Protected, Primary: onA, Replica: onB, Desired: raftstate.DesiredRunning, CurrentDisk: raftstate.DiskCopy{Host: "a"},
			Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Disks: []raftstate.DiskSpec{{SizeBytes: 4096}}},
		},
		Voters: []string{"a", "b", "w"},
		Hosts:  map[string]Host{"a": {Processes: []Process{saying(onA, "protected")}}, "b": {Processes: []Process{saying(onB, "protected")}}, "w": {}},
	}
	for _, c := range change {
		c(&f)
	}
	return f
}

func saying(p raftstate.ProcessID, mode string) Process {
	return Process{ProcessID: p, Status: &ipc.Status{Term: 5, Mode: mode}}
}

func silence(names ...string) func(*Facts) {
	return func(f *Facts) {
		for _, n := range names {
			delete(f.Hosts, n)
		}
	}
}

// hostReports makes a host answer with these processes.
func hostReports(name string, ps ...Process) func(*Facts) {
	return func(f *Facts) { f.Hosts[name] = Host{Processes: ps} }
}

// ends makes a host report that it is shutting down.
func ends(name string) func(*Facts) {
	return func(f *Facts) {
		h := f.Hosts[name]
		h.ShuttingDown = true
		f.Hosts[name] = h
	}
}

func logFull(name string) func(*Facts) {
	return func(f *Facts) {
		h := f.Hosts[name]
		h.LogFull = true
		f.Hosts[name] = h
	}
}

func notes(name, note string) func(*Facts) {
	return func(f *Facts) { f.Hosts[name] = Host{Note: note} }
}

func assigned(change func(*raftstate.Assignment)) func(*Facts) {
	return func(f *Facts) { change(&f.Guest) }
}

func solo(a *raftstate.Assignment)    { a.Mode, a.Replica = raftstate.Solo, raftstate.ProcessID{} }
func stopped(a *raftstate.Assignment) { a.Mode, a.Replica = raftstate.Stopped, raftstate.ProcessID{} }
func unwanted(a *raftstate.Assignment) {
	a.Desired = raftstate.DesiredStopped
}
func gone(ps ...raftstate.ProcessID) func(*Facts) {
	return assigned(func(a *raftstate.Assignment) { a.Gone = ps })
}

func TestEvaluate(t *testing.T) {
	for _, c := range []struct {
		name   string
		facts  Facts
		state  string
		codes  string // "code host", in their order
		remedy string // is in the alarm; "": there is no alarm
	}{
		{"all is well", facts(), Protected, "", ""},

		// A failover would fail.
		{"the witness is away", facts(silence("w")), Unprotected, "no-majority ", "bring the missing voters back"},
		{"two members, and the guest's host alone votes", facts(silence("w"), func(f *Facts) { f.Voters = []string{"a"} }), Unprotected, "no-majority ", "add a witness"},
		{"two members, and the replica's host alone votes", facts(silence("w"), func(f *Facts) { f.Voters = []string{"b"} }), Protected, "", ""},
		{"the replica's daemon is away", facts(silence("b")), Unprotected, "no-majority ,host-silent b", "start it on b"},
		{"the same, and five vote", facts(silence("b"), func(f *Facts) {
			f.Voters = []string{"a", "b", "c", "d", "w"}
			f.Hosts["c"], f.Hosts["d"] = Host{}, Host{}
		}), Unprotected, "host-silent b", "start it on b"},
		{"the replica has ended", facts(hostReports("b")), Unprotected, "replica-ended b", "starts a new one"},
		{"the replica may be newer than its host's report", facts(func(f *Facts) { f.Hosts["b"] = Host{Stale: true} }), Protected, "", ""},
		{"the replica has reported nothing yet", facts(hostReports("b", Process{ProcessID: onB})), Protected, "", ""},
		{"the primary's daemon is away, and its process mirrors", facts(silence("a")), Unprotected, "host-silent a", "start it on a"},
		{"the replica's disk is full", facts(hostReports("b", Process{ProcessID: onB, Status: &ipc.Status{Term: 5, Mode: "protected", NoRoom: "disk 0"}})), Unprotected, "no-room b", "free up disk space there"},
		{"the replica's journal lags", facts(hostReports("b", Process{ProcessID: onB, Status: &ipc.Status{
			ProcessID: onB, Term: 5, Mode: "protected", Facts: []ipc.Fact{{Kind: ipc.FactLag, Text: "slow"}}}})), Unprotected, "replica-lag b", "check the storage of b"},
		{"the replica's host lacks the medium", facts(hostReports("b", Process{ProcessID: onB, Status: &ipc.Status{
			ProcessID: onB, Term: 5, Mode: "protected", Facts: []ipc.Fact{{Kind: ipc.FactMedium, Text: "no such file"}}}})), Unprotected, "no-medium b", "cdrom ehr --eject"},
		{"the replica's host has an obstacle", facts(func(f *Facts) {
			h := f.Hosts["b"]
			h.Obstacles = []Reason{{Code: "x", Host: "b", Text: "b has no network", Remedy: "repair it"}}
			f.Hosts["b"] = h
		}), Unprotected, "x b", "b has no network (repair it)"},
		{"the primary's host has one", facts(func(f *Facts) {
			h := f.Hosts["a"]
			h.Obstacles = []Reason{{Code: "x", Host: "a"}}
			f.Hosts["a"] = h
		}), Protected, "", ""},

		{"the replica's host can't write its Raft log", facts(logFull("b")), Unprotected, "no-room b", "Raft log on b"},
		{"the witness can't", facts(logFull("w")), Unprotected, "no-room w", "Raft log on w"},
		{"the primary's host can't", facts(logFull("a")), Protected, "", ""},

		{"its host shuts down", facts(ends("a")), Protected, "host-ends a", ""},
		{"its host shuts down, and it is alone", facts(assigned(solo), ends("a")), Solo, "host-ends a", "a is shutting down: the guest"},

		// It runs otherwise.
		{"solo", facts(assigned(solo)), Solo, "", "is not protected (solo)"},
		{"solo, and no other host answers", facts(assigned(solo), silence("b")), Solo, "host-silent b", "pollux guest hosts ehr a,NEW"},
		{"solo, and its other host can't have it", facts(assigned(solo), notes("b", "no bridge lan")), Solo, "no-copy b", "is not protected (solo): b: no bridge lan"},
		{"a replica is syncing", facts(assigned(solo), hostReports("a", saying(onA, "syncing"))), Syncing, "", "is not protected (syncing)"},
		{"a report from an earlier term", facts(hostReports("a", Process{ProcessID: onA, Status: &ipc.Status{Term: 4, Mode: "syncing"}})), Protected, "", ""},
		{"the roles are being exchanged", facts(hostReports("a", saying(onA, "switching"))), Switching, "", "is not protected (switching)"},
		{"the primary has ended", facts(hostReports("a")), Deciding, "", "is not protected (deciding)"},
		{"the primary's host is lost", facts(silence("a"), hostReports("b", saying(onB, "deciding"))), Deciding, "", "is not protected (deciding)"},
		{"the same before its daemon is missed", facts(hostReports("b", saying(onB, "deciding"))), Deciding, "", "is not protected (deciding)"},
		{"the same without a majority", facts(silence("a", "w"), hostReports("b", saying(onB, "deciding"))), Deciding, "no-majority ", "bring the missing voters back"},
		{"it has one host", facts(assigned(solo), assigned(func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"a"} })), Solo, "one-host ", ""},

		// No process runs it. After a power cut of the whole site, these come back:
		{"the replica's host", facts(silence("a"), hostReports("b"), gone(onB)), Down, "nobody-runs-it a,nobody-runs-it b",
			"`pollux guest start ehr --host b --host-off a --accept-loss REASON` starts it from the disk of b, and what the guest wrote in the last moments"},
		{"the primary's host", facts(silence("b"), hostReports("a"), gone(onA)), Down, "nobody-runs-it a,nobody-runs-it b",
			"`pollux guest start ehr --host a --host-off b --accept-loss REASON` starts it from the disk of a, and no flushed write is lost"},
		{"the replica's host alone", facts(silence("a", "w"), hostReports("b")), Unknown, "no-majority ,nobody-runs-it a,nobody-runs-it b", "bring the missing voters back"},
		{"the witness alone", facts(silence("a", "b")), Unknown, "no-majority ,nobody-runs-it a,nobody-runs-it b", "unknown to this member"},
		{"both hosts", facts(hostReports("a"), hostReports("b")), Starting, "", "is not protected (starting)"},
		{"both hosts, and the witness not yet", facts(hostReports("a"), hostReports("b"), silence("w")), Starting, "", "is not protected (starting)"},
		// And otherwise:
		{"its only host is lost", facts(silence("a"), assigned(solo), hostReports("b")), Down, "nobody-runs-it a", "everything that the guest wrote since b held its replica is lost"},
		{"a guest without a second host", facts(silence("a"), assigned(solo), assigned(func(a *raftstate.Assignment) { a.Spec.Hosts = []string{"a"} })), Down, "nobody-runs-it a", "bring a back"},
		{"the primary is lost, the peer's daemon is away", facts(hostReports("a"), silence("b"), gone(onA)), Down, "nobody-runs-it a,nobody-runs-it b", "bring b back"},
		{"it was alone, and its process has exited", facts(assigned(solo), hostReports("a"), hostReports("b"), gone(onA)), Starting, "", "is not protected (starting)"},
		{"it starts", facts(assigned(stopped), hostReports("a"), hostReports("b")), Starting, "", "is not protected (starting)"},
		{"its disk's host is away", facts(assigned(stopped), silence("a"), notes("b", "the current disk is on a")), Lost, "no-disk a", "can't be started automatically"},
		{"its hosts are away", facts(assigned(stopped), silence("a", "b"), func(f *Facts) { f.Voters = []string{"w"} }), Lost, "no-disk a", "bring a and b back"},

		// It is not meant to run.
		{"it stops", facts(assigned(unwanted)), Stopping, "", ""},
		{"the stop command can't reach it", facts(assigned(solo), assigned(unwanted), silence("a")), Stopping, "host-silent a", ""},
		{"it is stopped", facts(assigned(stopped), assigned(unwanted), silence("a")), Stopped, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := Evaluate(c.facts)
			var codes []string
			for _, r := range h.Reasons {
				codes = append(codes, r.Code+" "+r.Host)
				if !strings.Contains(h.Detail, r.Text) {
					t.Errorf("the detail %q does not contain %q", h.Detail, r.Text)
				}
			}
			if got := strings.Join(codes, ","); h.State != c.state || got != c.codes {
				t.Errorf("%s (%s), want %s (%s)", h.State, got, c.state, c.codes)
			}
			if alarm := h.Alarm(c.facts.Guest); c.remedy == "" && alarm != "" || !strings.Contains(alarm, c.remedy) {
				t.Errorf("alarm %q, want %q", alarm, c.remedy)
			}
		})
	}
}

// After what is wrong the detail has the report of the process that runs the guest, or a host's.
func TestDetail(t *testing.T) {
	f := facts(assigned(solo), notes("b", "no bridge lan"))
	if d := Evaluate(f).Detail; d != "b: no bridge lan" {
		t.Errorf("%q", d)
	}
	f.Hosts["a"].Processes[0].Status.Detail = "the guest is waiting"
	if d := Evaluate(f).Detail; d != "b: no bridge lan; the guest is waiting" {
		t.Errorf("%q", d)
	}
	f = facts(assigned(stopped), silence("a"), notes("b", "no program"))
	if d := Evaluate(f).Detail; d != "its current disk is on a, which is not responding; b: no program" {
		t.Errorf("%q", d)
	}
}

// Whatever the facts are, a guest is reported as protected only if a failover would succeed, and never as running if
// all its processes have ended.
func TestNoStateLies(t *testing.T) {
	hosts := []string{"a", "b", "w"}
	modes := []string{"", "solo", "syncing", "protected", "deciding", "switching"}
	for n := range 1 << 9 {
		for _, mode := range modes {
			f := facts()
			for i, name := range hosts {
				if n>>i&1 != 0 {
					delete(f.Hosts, name)
				}
			}
			for i, p := range []raftstate.ProcessID{onA, onB} {
				if h, ok := f.Hosts[p.Host]; ok {
					h.Processes[0].Status.Mode = mode
					if n>>(3+i)&1 != 0 {
						h.Processes = nil
					}
					f.Hosts[p.Host] = h
				}
				if n>>(5+i)&1 != 0 {
					f.Guest.Gone = append(f.Guest.Gone, p)
				}
			}
			if n>>7&1 != 0 {
				f.Guest.Mode, f.Guest.Replica = raftstate.Solo, raftstate.ProcessID{}
			}
			if n>>8&1 != 0 {
				f.Guest.CurrentDisk.Host = "b"
			}
			h := Evaluate(f)
			runs := slices.Contains([]string{Solo, Syncing, Protected, Unprotected, Switching}, h.State)
			living := func(p raftstate.ProcessID) bool { return len(f.Hosts[p.Host].Processes) > 0 && !f.Guest.IsGone(p) }
			if runs && !living(onA) && !living(onB) {
				t.Fatalf("%s: no process runs it: %+v", h.State, f)
			}
			if h.State == Protected && (len(f.Hosts) < 3 || !living(onA) || !living(onB)) {
				t.Fatalf("protected: %+v", f)
			}
			if (h.State == Down || h.State == Unknown || h.State == Unprotected) && len(h.Reasons) == 0 {
				t.Fatalf("%s without a reason: %+v", h.State, f)
			}
		}
	}
}
