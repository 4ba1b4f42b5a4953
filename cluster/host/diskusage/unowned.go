package diskusage

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
	"github.com/pollux-ha/pollux/storage/volume"
)

// The search for unowned volumes reads every directory of the state directory, so the pause after it is a multiple of
// its duration. The pause is shorter while there are such volumes, whose alarm should end soon after they have gone.
const searchPause, searchPauseInAlarm = 200, 20

// search is the state of the search for one storage's unowned volumes.
type search struct {
	found   hostinfo.UnownedVolumes
	began   time.Time // of the search that produced found
	due     time.Time
	running bool
}

// searchIfDue searches in its own goroutine, so that it does not delay the measurements. The caller holds w.mu.
func (w *Watch) searchIfDue(p *probe) {
	if p.search.running || time.Now().Before(p.search.due) {
		return
	}
	p.search.running = true
	go func(name string, began time.Time) {
		_, _ = w.FindUnowned(name) // the measurement reports an unusable storage
		w.mu.Lock()
		defer w.mu.Unlock()
		pause := searchPause * time.Since(began)
		if p.search.found.Count > 0 {
			pause = searchPauseInAlarm * time.Since(began)
		}
		p.search.running, p.search.due = false, time.Now().Add(min(pause, time.Hour))
	}(p.last.Name, time.Now())
}

// FindUnowned searches a named storage for volumes without a link, and updates the listing. It blocks while the storage
// hangs.
func (w *Watch) FindUnowned(name string) ([]volume.Volume, error) {
	began := time.Now()
	root, err := w.p.Config.StorageDir(name)
	if err != nil {
		return nil, err
	}
	found, err := volume.Unowned(w.p.Config.StateDir, root, "")
	if err != nil {
		return nil, err
	}
	described := Describe(found)
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := &w.probe(name).search; began.After(s.began) {
		s.found, s.began = described, began
	}
	return found, nil
}

// Describe measures volumes.
func Describe(found []volume.Volume) (all hostinfo.UnownedVolumes) {
	for _, v := range found {
		if info, err := os.Stat(v.Path()); err == nil {
			all.Volumes = append(all.Volumes, hostinfo.Volume{Path: v.Path(), Bytes: space.Allocated(info), Modified: info.ModTime().UTC()})
			all.Count, all.Bytes = all.Count+1, all.Bytes+space.Allocated(info)
		}
	}
	slices.SortStableFunc(all.Volumes, func(a, b hostinfo.Volume) int { return cmp.Compare(b.Bytes, a.Bytes) })
	all.Volumes = slices.Clone(all.Volumes[:min(all.Count, hostinfo.MaxListedVolumes)])
	return all
}

func unownedFault(s hostinfo.Storage) alarms.Fault {
	u := s.Unowned
	return alarms.Fault{Code: alarms.VolumesUnowned, Subject: "storage " + s.Name, Text: fmt.Sprintf(
		"storage %s has %s in volumes that no guest or snapshot owns, such as %s: check them with `pollux storage --unowned`, and delete them with `pollux storage purge %s %s`",
		s.Name, textfmt.Size(u.Bytes), textfmt.Text(u.Volumes[0].Path), textfmt.Shell(s.Host), textfmt.Shell(s.Name))}
}

// Users lists the guests that have disks or snapshots on a storage. It does not access the storage.
func (w *Watch) Users(name string) (guests []string) {
	cfg := w.p.Config
	add := func(guest, dir string) {
		for link := range volume.In(dir) {
			if cfg.StorageOf(link) == name && !slices.Contains(guests, guest) {
				guests = append(guests, guest)
			}
		}
	}
	entries, _ := os.ReadDir(cfg.GuestsDir()) // a new host has none
	for _, e := range entries {
		add(e.Name(), filepath.Join(cfg.GuestsDir(), e.Name()))
	}
	for _, e := range w.p.Snapshots() {
		add(e.Guest, e.Dir)
	}
	slices.Sort(guests)
	return guests
}
