package diskusage

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/space"
)

// allocated returns the space that a file takes on the measured storage.
func (m *measurement) allocated(cfg *config.Config, path string) uint64 {
	if cmp.Or(cfg.StorageOf(path), raftstate.DefaultStorage) != m.Name { // another storage may hang
		return 0
	}
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return space.Allocated(info)
}

// addLeftovers measures the journals, and what deleted guests have left.
func (m *measurement) addLeftovers(cfg *config.Config) {
	guests, _ := os.ReadDir(cfg.GuestsDir()) // a new host has none
	for _, g := range guests {
		m.JournalBytes += m.allocated(cfg, disks.Journal(cfg.GuestDir(g.Name())))
	}
	for _, l := range disks.Leftovers(cfg) {
		found := hostinfo.Leftover{Guest: l.Guest, Folder: filepath.Base(l.Dir)}
		for _, path := range l.Files() {
			found.Bytes += m.allocated(cfg, path)
		}
		if found.Bytes > 0 || m.Name == raftstate.DefaultStorage {
			m.Deleted, m.DeletedBytes = append(m.Deleted, found), m.DeletedBytes+found.Bytes
		}
	}
	slices.SortStableFunc(m.Deleted, func(a, b hostinfo.Leftover) int { return cmp.Compare(b.Bytes, a.Bytes) })
	m.Deleted = m.Deleted[:min(len(m.Deleted), hostinfo.MaxListedVolumes)]
}
