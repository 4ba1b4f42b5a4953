package diskjobs

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/space"
)

func found() Found {
	return Found{Disks: map[string]uint64{"disk0": 2 << 20, "vars": raftstate.FirmwareBytes}, Description: &backupstore.Description{UUID: "the uuid", Spec: raftstate.Spec{
		Hosts: []string{"x", "y"}, Firmware: raftstate.FirmwareUEFI, MemoryBytes: 1 << 30, CPUs: 2, StartAfter: []string{"db", "gone"},
		Disks: []raftstate.DiskSpec{{SizeBytes: 2 << 20, Grown: []uint64{1 << 20}, Since: 4}},
		Nets:  []raftstate.NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "lan"}},
		CPU:   raftstate.CPUSpec{Policy: "pair", Model: "of others"}, CDROM: raftstate.CDROM{Drive: true, Medium: "/srv/a.iso"}, Identity: raftstate.Identity{Serial: "17", Product: "p"},
	}}}
}

// verdict fails the test unless the error contains the wanted text. "" means that no error is expected.
func verdict(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v; want %q", what, err, want)
	}
}

func TestDisksFitAGuestThatHasChanged(t *testing.T) {
	for name, tc := range map[string]struct {
		change       func(*raftstate.Spec)
		note, refuse string
	}{
		"as it was":      {change: func(*raftstate.Spec) {}},
		"more memory":    {change: func(s *raftstate.Spec) { s.MemoryBytes *= 2 }},
		"grown":          {change: func(s *raftstate.Spec) { s.Disks[0].SizeBytes = 5 << 20 }, note: "its last 3 MiB will be empty"},
		"one more":       {change: func(s *raftstate.Spec) { s.Disks = append(s.Disks, s.Disks[0]) }, note: "disk 1 (serial number pollux-1) is not in the restore point"},
		"a read-only":    {change: func(s *raftstate.Spec) { s.Disks = append(s.Disks, raftstate.DiskSpec{SizeBytes: 512, ReadOnly: true}) }},
		"smaller":        {change: func(s *raftstate.Spec) { s.Disks[0].SizeBytes = 1 << 20 }, refuse: "make it larger"},
		"removed":        {change: func(s *raftstate.Spec) { s.Disks = nil }, refuse: "had a writable disk0"},
		"no firmware":    {change: func(s *raftstate.Spec) { s.Firmware = "" }, refuse: "this one does not"},
		"a TPM since":    {change: func(s *raftstate.Spec) { s.Trust.TPM = true }, note: "gets an empty one"},
		"other sectors":  {change: func(s *raftstate.Spec) { s.Disks[0].LogicalBlock = 4096 }, refuse: "sectors of 512"},
		"read-only now ": {change: func(s *raftstate.Spec) { s.Disks[0].ReadOnly = true }, refuse: "had a writable disk0"},
	} {
		f := found()
		s := f.Description.Spec.Clone()
		tc.change(&s)
		notes, err := f.CheckFit(s)
		verdict(t, name, err, tc.refuse)
		if all := strings.Join(notes, "; "); (all == "") != (tc.note == "") || !strings.Contains(all, tc.note) {
			t.Errorf("%s: %q", name, notes)
		}
	}
	f := found()
	s := f.Description.Spec
	f.Disks["vars"] += raftstate.TPMBytes
	_, refused := f.CheckFit(s)
	verdict(t, "the backup has a TPM", refused, "guest set --tpm")
	f = found()
	f.Description = nil
	_, err := f.CheckFit(s)
	verdict(t, "a backup without a description", err, "")
	delete(f.Disks, "vars")
	_, err = f.CheckFit(s)
	verdict(t, "a backup without variables", err, "boots through firmware")
	_, err = f.Spec(NewGuestOptions{}, nil)
	verdict(t, "a new guest without a description", err, "pollux guest create")
}

func TestSpecOfANewGuest(t *testing.T) {
	f, exists := found(), func(guest string) bool { return guest == "db" }
	f.Disks["disk0"] = 3 << 20
	same, err := f.Spec(NewGuestOptions{Same: true, Hosts: []string{"a"}}, exists)
	want := found().Description.Spec
	want.Hosts, want.StartAfter, want.Disks = []string{"a"}, []string{"db"}, []raftstate.DiskSpec{{SizeBytes: 3 << 20}}
	want.CPU.Model, want.CDROM.Medium, want.Identity.UUID = "", "", "the uuid"
	if err != nil || fmt.Sprint(same) != fmt.Sprint(want) {
		t.Errorf("%+v, %v; want %+v", same, err, want)
	}
	f.Description.Spec.Identity.UUID = "the uuid"
	other, err := f.Spec(NewGuestOptions{Hosts: []string{"a"}, Bridge: "test"}, exists)
	if err != nil || other.Identity != (raftstate.Identity{Product: "p"}) || other.Nets[0].MAC == want.Nets[0].MAC || other.Nets[0].Bridge != "test" || other.Validate() != nil {
		t.Errorf("%+v, %v", other, err)
	}
}

func TestSpaceIsLeftToTheGuests(t *testing.T) {
	const gib = 1 << 30
	for _, tc := range []struct {
		total, free, need uint64
		refuse            string
	}{
		{100 * gib, 15 * gib, 10 * gib, ""},
		{100 * gib, 15 * gib, 10*gib + 1, "about 10 GiB are needed, 15 GiB are free in /x, and 5 GiB are reserved for guests"},
		{100 * gib, 4 * gib, 0, "4 GiB are free"},
		{9000 * gib, 11 * gib, gib, ""},
		{gib, 127 << 20, 0, "128 MiB are reserved"},
		{100 << 20, 21 << 20, 1 << 20, ""},
	} {
		verdict(t, fmt.Sprint(tc), space.Budget{Path: "/x", FreeBytes: tc.free, TotalBytes: tc.total}.CheckFits(tc.need), tc.refuse)
	}
}

func TestFormOfARequest(t *testing.T) {
	for want, change := range map[string]func(*Request){
		"":                          func(*Request) {},
		"a guest's name":            func(o *Request) { o.Guest = "../g" },
		"a snapshot's name":         func(o *Request) { o.Snapshot = ".." },
		"is missing":                func(o *Request) { o.Snapshot = "" },
		"not a normalized absolute": func(o *Request) { o.From.Directory = "backup" },
		"start at 1":                func(o *Request) { o.From.Backup = -1 },
		"the note has 201":          func(o *Request) { o.Note += "x" },
		"up to 3660 days":           func(o *Request) { o.Keep++ },
		"ID":                        func(o *Request) { o.ID = "a/b" },
	} {
		o := Request{Kind: hostinfo.JobSnapshot, Guest: "g", From: Origin{Guest: "g"}, Snapshot: "v1.2_b", Note: strings.Repeat("x", MaxNote), Keep: MaxKeep}
		change(&o)
		verdict(t, want, o.Check(), want)
	}
	full := make([]hostinfo.Snapshot, snapshotstore.MaxSnapshots)
	for i := range full {
		full[i] = hostinfo.Snapshot{Name: fmt.Sprint(i), Host: "a"}
	}
	verdict(t, "on another host", CheckAdd(full, "b", "x", false), "")
	verdict(t, "a name that is taken", CheckAdd(full, "b", "3", true), "already, on a")
	verdict(t, "too many", CheckAdd(full, "a", "x", false), "has reached the limit")
	verdict(t, "scheduled reflinks have their own limit", CheckAdd(full, "a", "x", true), "")
}

// A job ends when free space runs out.
func TestAJobIsStoppedInTime(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	j := &job{stop: stop}
	defer j.watch(ctx, func() error { return space.Budget{TotalBytes: 1 << 30}.CheckFits(0) })()
	<-ctx.Done()
	verdict(t, "its commit", j.commit(ctx), "free up disk space")
}
