package diskjobs

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestRestoresMatchDisksByIdentity(t *testing.T) {
	add := func(serial string) []raftstate.DiskSpec {
		return []raftstate.DiskSpec{{SizeBytes: 1 << 20, Serial: serial}}
	}
	for name, tc := range map[string]struct {
		change                raftstate.Hardware
		sources, note, refuse string
	}{
		"unchanged":          {sources: "disk0 disk1 disk2"},
		"added":              {change: raftstate.Hardware{AddDisks: add("")}, sources: "disk0 disk1 disk2 ", note: "disk 3 (serial number pollux-3) is not in the restore point: all of its data is lost"},
		"removed":            {change: raftstate.Hardware{DropDisks: []int{0}}, refuse: "serial=pollux-0"},
		"replaced":           {change: raftstate.Hardware{DropDisks: []int{1}, AddDisks: add("images")}, refuse: "serial=scratch"},
		"added again":        {change: raftstate.Hardware{DropDisks: []int{1}, AddDisks: add("scratch")}, sources: "disk0 disk2 disk1", note: "gets the data of the removed disk1"},
		"default serials":    {change: raftstate.Hardware{DropDisks: []int{0}, AddDisks: add("")}, sources: "disk1 disk2 disk0", note: "all of its data is lost"},
		"named since":        {change: raftstate.Hardware{DropDisks: []int{0}, AddDisks: add("images")}, refuse: "had a writable disk0"},
		"level 5, replaced":  {change: raftstate.Hardware{RemoveDisks: []int{2}, AddDisks: add("images")}, refuse: "had a writable disk2"},
		"level 5, same name": {change: raftstate.Hardware{RemoveDisks: []int{2}, AddDisks: add("")}, sources: "disk0 disk1 disk2", note: "gets the data of the removed disk2"},
	} {
		a := raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Term: 4, Spec: raftstate.Spec{Hosts: []string{"a"}}}
		a.Spec.Disks = []raftstate.DiskSpec{add("")[0], add("scratch")[0], add("")[0]}
		f := Found{Description: &backupstore.Description{Spec: a.Spec}, Disks: map[string]uint64{"disk0": 1 << 20, "disk1": 1 << 20, "disk2": 1 << 20}}
		a, refused := a.With(tc.change)
		if refused != "" {
			t.Fatal(refused)
		}
		notes, err := f.CheckFit(a.Spec)
		if verdict(t, name, err, tc.refuse); err != nil {
			continue
		}
		var sources []string
		for i := range a.Spec.AllDisks() {
			sources = append(sources, f.sourceName(a.Spec, i))
		}
		if all := strings.Join(notes, "; "); strings.Join(sources, " ") != tc.sources || (all == "") != (tc.note == "") || !strings.Contains(all, tc.note) {
			t.Errorf("%s: %q with the notes %q", name, sources, notes)
		}
	}
}
