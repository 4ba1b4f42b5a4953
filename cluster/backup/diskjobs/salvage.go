package diskjobs

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// maxLostRanges keeps the list of a job small enough for its event and its host's status.
const maxLostRanges = 100

// salvage makes the disks read as zeros where they are damaged. After an error they are closed.
func (o *openedDisks) salvage() (err error) {
	for name, disk := range o.disks {
		if o.snapshot != nil {
			if disk, err = o.snapshot.Checked(name); err != nil {
				o.close()
				return err
			}
		}
		o.disks[name] = &backupstore.Salvage{Source: disk, Disk: name}
	}
	o.snapshot = nil // it is verified while it is copied
	return nil
}

func (o *openedDisks) lost() (all []hostinfo.LostRange) {
	for _, name := range slices.Sorted(maps.Keys(o.disks)) {
		if s, is := o.disks[name].(*backupstore.Salvage); is {
			all = append(all, s.Lost(maxLostRanges/len(o.disks))...)
		}
	}
	return all
}

func lostBytes(ranges []hostinfo.LostRange) (n int64) {
	for _, r := range ranges {
		n += r.LostBytes
	}
	return n
}

func suggestSalvage(err error) error {
	if errors.Is(err, backupstore.ErrDamaged) {
		return fmt.Errorf("%w (`pollux guest restore --salvage` restores the rest)", err)
	}
	return err
}
