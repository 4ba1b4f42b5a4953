package web

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// consumersShown is how many guests each storage lists on the page of all hosts.
const consumersShown = 5

// storageCard is one host's storage, with its largest guests.
type storageCard struct {
	console.Storage
	More, MoreDeleted int // guests that are not listed
}

func (s storageCard) UsedBytes() uint64 { return s.TotalBytes - min(s.FreeBytes, s.TotalBytes) }
func (s storageCard) RestBytes() uint64 {
	return s.OtherBytes - min(s.OtherBytes, s.JournalBytes+s.DeletedBytes)
}
func (s storageCard) Awaited() bool { return s.Name != raftstate.DefaultStorage && !s.Forgotten }
func (s storageCard) Low() bool     { return s.FreeBytes < s.ReserveBytes }

func (v *pageRequest) diskUse() map[string]uint64 {
	all, _ := cachedHistory[console.StorageList](v, "/storage") // the guest list works without it
	return all.DiskBytes()
}

// viewStorage shows the storage use of all hosts, or of one.
func viewStorage(v *pageRequest) (*view, error) {
	all, err := cachedGetFor[console.StorageList](v, "/storage", historyTTL, false)
	if err != nil {
		return nil, err
	}
	host := v.URL.Query().Get("host")
	o, fullest := &view{Heading: "No storage found"}, -1.0
	var cards []storageCard
	var unavailable []string
	for _, s := range all {
		c := storageCard{Storage: s}
		if host == "" {
			c.More = max(0, len(s.Guests)-consumersShown)
			c.MoreDeleted = max(0, len(s.Deleted)-consumersShown)
			c.Guests, c.Deleted = s.Guests[:len(s.Guests)-c.More], s.Deleted[:len(s.Deleted)-c.MoreDeleted]
		} else if s.Host != host {
			continue
		}
		cards = append(cards, c)
		if c.Low() || s.Unowned.Count > 0 {
			o.Tone = toneWarning
		}
		if s.Forgotten {
			continue
		}
		if used := float64(c.UsedBytes()) / float64(max(s.TotalBytes, 1)); s.Problem != "" {
			unavailable = append(unavailable, s.Name+" on "+s.Host)
		} else if used > fullest {
			fullest, o.Heading = used, fmt.Sprintf("The fullest storage is %s on %s, at %.0f %%", s.Name, s.Host, math.Round(100*used))
		}
	}
	if len(unavailable) > 0 {
		o.Heading, o.Tone = "Storage is unavailable: "+and(unavailable), toneCritical
	}
	o.Body = cards
	return o, nil
}

var purgeStorageAction = action[*memberDetails]{
	ID: "purge-storage", Group: machineGroup, Title: "Purge unowned volumes", keywords: "storage orphaned files", requires: "a host", Typed: true,
	Notice:  "Permanently deletes the volumes on a storage of %[1]s that no guest or snapshot owns. The Storage page lists them.",
	applies: (*memberDetails).isHost,
	Fields:  []field[*memberDetails]{storageField(func(s console.Storage) bool { return s.Unowned.Count > 0 })},
	call: bind(api.PurgeStorage, func(s *memberDetails, q *formValues) console.PurgeStorageRequest {
		return console.PurgeStorageRequest{Storage: q.text("storage"), Confirm: s.Name}
	}),
}

var purgeDeletedAction = action[*memberDetails]{
	ID: "purge-deleted", Group: machineGroup, Title: "Purge a deleted guest", requires: "a host", Typed: true,
	Notice:  "Permanently deletes the disks and snapshots that a deleted guest has left on %[1]s. Its backups are kept.",
	applies: (*memberDetails).isHost, returnsTo: "/storage",
	Fields: []field[*memberDetails]{{Name: "guest", Label: "Deleted guest", Must: true, Options: func(v *pageRequest, host *memberDetails) (options []option) {
		all, _ := cachedGet[console.StorageList](v, "/storage") // without it there is nothing to choose
		bytes := map[string]uint64{}
		for _, s := range all {
			for _, l := range s.Deleted {
				if s.Host == host.Name {
					bytes[l.Guest] += l.Bytes
				}
			}
		}
		for _, guest := range slices.Sorted(maps.Keys(bytes)) {
			options = append(options, option{guest, guest + " (" + size(bytes[guest]) + ")"})
		}
		return options
	}}},
	call: bind(api.PurgeDeleted, func(s *memberDetails, q *formValues) console.PurgeDeletedRequest {
		return console.PurgeDeletedRequest{Guest: q.text("guest"), Confirm: s.Name}
	}),
}

var forgetStorageAction = action[*memberDetails]{
	ID: "forget-storage", Group: machineGroup, Title: "Give up storage", keywords: "forget dead drive", requires: "a host", Typed: true,
	Notice:  "Makes %[1]s stop waiting for an unavailable storage. Its disk copies there count as lost, and its snapshots as missing.",
	applies: (*memberDetails).isHost,
	Fields:  []field[*memberDetails]{storageField(func(s console.Storage) bool { return s.Problem != "" && !s.Forgotten })},
	call: bind(api.ForgetStorage, func(s *memberDetails, q *formValues) console.ForgetStorageRequest {
		return console.ForgetStorageRequest{Storage: q.text("storage"), Confirm: s.Name}
	}),
}

// storageField offers those of a host's named storage that an operation applies to.
func storageField(applies func(console.Storage) bool) field[*memberDetails] {
	return field[*memberDetails]{Name: "storage", Label: "Storage", Must: true, Options: func(v *pageRequest, host *memberDetails) (options []option) {
		all, _ := cachedGet[console.StorageList](v, "/storage") // without it there is nothing to choose
		for _, s := range all {
			if s.Host == host.Name && s.Name != raftstate.DefaultStorage && applies(s) {
				options = append(options, option{s.Name, s.Name + " (" + s.Path + ")"})
			}
		}
		return options
	}}
}
