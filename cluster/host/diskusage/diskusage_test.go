package diskusage

import (
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/volume"
)

func TestAlarmsFollowAStorage(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	first, second := t.TempDir(), t.TempDir()
	cfg := &config.Config{Name: "a", StateDir: t.TempDir(), Storage: map[string]string{"bulk": first}}
	a := raftstate.Assignment{Guest: "g", Created: 1, Spec: raftstate.Spec{Hosts: []string{"a"}, Disks: []raftstate.DiskSpec{{SizeBytes: 512, Storage: "bulk"}}}}
	w := New(Deps{
		Config: cfg, Snapshots: func() []*snapshotstore.Entry { return nil }, Changed: func() {},
		Guest:    func(string) (raftstate.Assignment, bool) { return a, true },
		GuestsOf: func(string) iter.Seq[*raftstate.Assignment] { return slices.Values([]*raftstate.Assignment{&a}) },
	})
	want := func(when string, codes ...string) {
		t.Helper()
		for _, p := range w.probes {
			p.last = w.measure(p.last.Name).confirmedBy(w.measure(p.last.Name))
		}
		_, _ = w.FindUnowned("bulk")
		var got []string
		for _, fault := range w.Faults() {
			got = append(got, fault.Code)
		}
		if !slices.Equal(got, codes) {
			t.Errorf("%s: %v, want %v", when, w.Faults(), codes)
		}
	}
	marker := filepath.Join(first, volume.Marker)
	must(os.WriteFile(marker, nil, 0o600), os.WriteFile(filepath.Join(second, volume.Marker), nil, 0o600), disks.Prepare(cfg, a), disks.Allocate(cfg, a))
	want("at first")
	link := disks.Path(cfg.GuestDir("g"), a.Spec, 0)
	v, _ := volume.Of(link)
	must(volume.Stamp(link, volume.Owner{}), os.Remove(v.Path()+volume.GenerationSuffix))
	if want("without the generation", alarms.DiskReplaced); !w.Replaced("g") || w.Replaced("other") {
		t.Error("the wrong guest's disk counts as replaced")
	}
	must(volume.Restamp(link), os.Rename(v.Path(), v.Path()+".away"))
	if w.probe("bulk").last = w.measure("bulk"); !w.Replaced("g") {
		t.Error("a missing file does not count as replaced")
	}
	must(os.Rename(v.Path()+".away", v.Path()))
	if want("after a resync"); w.Replaced("g") {
		t.Error("the disk still counts as replaced")
	}
	cfg.Storage["bulk"] = second
	if m := w.measure("bulk").confirmedBy(w.probe("bulk").last); m.faults != nil {
		t.Errorf("one measurement, which may have overlapped a move, raises %v", m.faults)
	}
	want("with another path", alarms.DiskMisplaced)
	cfg.Storage["bulk"] = first
	a.Spec.NextDiskID = 1
	want("with disk IDs")
	a.Spec.Disks = nil
	want("without the disk", alarms.VolumesUnowned)
	must(os.Remove(marker))
	want("unmounted", alarms.StorageUnavailable)
	must(w.Forget("bulk"))
	want("given up")
}
