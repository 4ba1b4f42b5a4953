package site

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

// StandbyLevel is the cluster level that standby disks need.
const StandbyLevel = 6

// Limits of an RPO, and the one with which guests are sent back to their first site.
const (
	MinRPO    = 5 * time.Second
	MaxRPO    = 24 * time.Hour
	ReturnRPO = 15 * time.Second

	// updatesPerRPO leaves two thirds of the RPO for an update to arrive.
	updatesPerRPO = 3
	// alarmDelay is how long an RPO may be missed without an alarm. It covers a failover or a restart of a daemon.
	alarmDelay = 45 * time.Second
	// maxMapped limits the entries of each mapping.
	maxMapped = 64
)

// Mapping gives another site's guests the networks, storage and CPU of this one.
type Mapping struct {
	// Bridges maps BRIDGE or BRIDGE/VLAN to a local one. A guest with an unmapped bridge does not fail over.
	Bridges map[string]string `json:"bridges,omitempty"`
	// Storage maps storage names. An unmapped one stays if this host has it, and otherwise becomes the default.
	Storage map[string]string `json:"storage,omitempty"`
	// CPU replaces the guests' CPU policy.
	CPU string `json:"cpu,omitempty"`
}

func (m Mapping) isZero() bool { return len(m.Bridges) == 0 && len(m.Storage) == 0 && m.CPU == "" }

func (m Mapping) check() (err error) {
	if max(len(m.Bridges), len(m.Storage)) > maxMapped {
		return fmt.Errorf("at most %d bridges and %[1]d storage names can be mapped", maxMapped)
	}
	for from, to := range m.Bridges {
		for _, network := range []string{from, to} {
			bridge, _, invalid := raftstate.ParseNetwork(network)
			if bridge == "" && invalid == nil {
				invalid = errors.New("map a bridge like lan=br0")
			}
			err = cmp.Or(err, errdefs.At("bridges", invalid))
		}
	}
	for from, to := range m.Storage {
		err = cmp.Or(err, errdefs.At("storage", cmp.Or(names.Storage(from), names.Storage(to))))
	}
	return err
}

// StorageFor returns the local storage for a disk that is on a storage of the other site. "" is the default storage.
// exists reports whether this host has a storage.
func (m Mapping) StorageFor(name string, exists func(string) bool) string {
	var d raftstate.DiskSpec
	if to, mapped := m.Storage[cmp.Or(name, raftstate.DefaultStorage)]; mapped {
		d.SetStorage(to)
	} else if exists(name) {
		d.SetStorage(name)
	}
	return d.Storage
}

// MapNIC connects a NIC to its local network.
func (m Mapping) MapNIC(nic *raftstate.NetSpec) (mapped bool, err error) {
	switch {
	case m.Bridges[nic.Network()] != "":
		return true, nic.MoveToMapped(m.Bridges[nic.Network()])
	case m.Bridges[nic.Bridge] != "":
		return true, nic.MoveTo(m.Bridges[nic.Bridge])
	}
	return false, nil
}

func checkRPO(seconds int64) error {
	if seconds != 0 && (seconds < int64(MinRPO.Seconds()) || seconds > int64(MaxRPO.Seconds())) {
		return fmt.Errorf("an RPO is between %.0f seconds and %.0f hours, or 0 to send only scheduled backups", MinRPO.Seconds(), MaxRPO.Hours())
	}
	return nil
}

// RPO returns how far a guest's standby may be behind. It is 0 if the standby follows the guest's scheduled backups.
func (t *To) RPO(guest string) time.Duration {
	seconds, own := t.GuestRPOSeconds[guest]
	if !own {
		seconds = t.RPOSeconds
	}
	return time.Duration(seconds) * time.Second
}

// HasRPO reports whether any guest is sent continuously.
func (t *To) HasRPO() bool {
	for guest := range t.GuestRPOSeconds {
		if t.RPO(guest) > 0 {
			return true
		}
	}
	return t.RPOSeconds > 0
}

// Standby is the state of a guest's standby disks.
type Standby struct {
	// ID identifies the last update. The disks hold every write that was acknowledged before Time. Both are zero until
	// the first copy is complete.
	ID   string    `json:"id,omitempty"`
	Time time.Time `json:"time,omitzero"`
	// Cluster, Index and Term are the sender's at the last update, and Stopped is true if the guest was stopped then.
	Cluster string         `json:"cluster,omitempty"`
	Index   uint64         `json:"index,omitempty"`
	Term    raftstate.Term `json:"term,omitempty"`
	Stopped bool           `json:"stopped,omitempty"`
	// RPOSeconds is the guest's RPO, or 0.
	RPOSeconds int64 `json:"rpo_seconds,omitempty"`
	// Bytes of an update that is in progress have arrived.
	Bytes int64 `json:"bytes,omitempty"`
	// Error is why the last update has failed, and Problem why a site failover could not start the guest.
	Error   string `json:"error,omitempty"`
	Problem string `json:"problem,omitempty"`
	// Behind is true if the disks are older than the RPO allows.
	Behind bool `json:"behind,omitempty"`
}

// Ready reports whether a site failover could start the guest from it.
func (s Standby) Ready() bool { return s.ID != "" && s.Problem == "" }

// Unchanged reports whether the standby has all that a guest of this cluster has written.
func (s Standby) Unchanged(a *raftstate.Assignment, cluster string) bool {
	return s.Stopped && s.Cluster == cluster && s.Index >= a.Created && !a.Runs() && a.InTerm(s.Term)
}

// Need is what makes an update of a standby due.
type Need struct {
	RPO time.Duration
	// Backup is the time of the guest's last scheduled backup, and Index the position in the log that a move waits for.
	Backup time.Time
	Index  uint64
	// Stopped is true if the guest is, and Unchanged is Standby.Unchanged.
	Stopped, Unchanged bool
}

// Due reports whether a standby must be updated. elapsed is the time since this host began the last update.
func (n Need) Due(s Standby, elapsed time.Duration) bool {
	switch {
	case s.ID == "" || s.Index < n.Index:
		return true
	case n.Stopped:
		return !n.Unchanged
	case n.RPO > 0:
		return elapsed >= n.RPO/updatesPerRPO
	}
	return s.Time.Before(n.Backup)
}

// Report is what the receiving host knows beyond the records. It changes every few seconds, so it is not stored.
type Report struct {
	// Standby has the guests' standby disks. It is nil if the site keeps none.
	Standby map[string]Standby `json:"standby,omitzero"`
	// Confirmed has, by guest, when the sender last reported that the guest has not run since its newest retained copy.
	Confirmed map[string]time.Time `json:"confirmed,omitempty"`
	// Failover is the progress of the last site failover or move.
	Failover []Taken `json:"failover,omitempty"`
}

// behind reports whether a standby misses its RPO. Without one, it is behind if its updates fail and it is older than
// maxAge. since is when the site was set up.
func (s Standby) behind(since time.Time, maxAge time.Duration, now time.Time) bool {
	age := now.Sub(cmp.Or(s.Time, since))
	if s.Error == "" && (s.ID == "" || s.RPOSeconds == 0) { // a first copy can take days
		return false
	}
	return age > cmp.Or(time.Duration(s.RPOSeconds)*time.Second, maxAge)+alarmDelay
}
