package raftstate

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/names"
)

// DefaultStorage is the name of each host's state directory.
const DefaultStorage = "default"

// SetStorage changes the storage of a stopped guest's disk: Disk and Storage. It needs level 5.
const SetStorage Kind = "set-storage"

// StorageName returns Storage, or DefaultStorage if that is empty.
func (d DiskSpec) StorageName() string { return cmp.Or(d.Storage, DefaultStorage) }

// OnNamedStorage reports whether the disk belongs outside the state directory.
func (d DiskSpec) OnNamedStorage() bool { return d.StorageName() != DefaultStorage }

// SetStorage stores DefaultStorage as the empty name, which clusters below level 5 accept.
func (d *DiskSpec) SetStorage(name string) {
	if d.Storage = name; name == DefaultStorage {
		d.Storage = ""
	}
}

// CheckStorage validates the name in Storage. Only the hosts know whether that storage exists.
func (d DiskSpec) CheckStorage() error {
	if d.ReadOnly && d.OnNamedStorage() {
		return errors.New("a read-only disk is a file or link that you put into the guest's directory: omit the storage")
	}
	return names.Storage(d.StorageName())
}

func setStorage(a *Assignment, c Command) string {
	switch {
	case c.Disk < 0 || c.Disk >= len(a.Spec.Disks):
		return fmt.Sprintf("the guest has no disk %d", c.Disk)
	case a.Spec.Disks[c.Disk].ReadOnly:
		return fmt.Sprintf("disk %d is read-only: move its file by hand, and leave a link", c.Disk)
	case a.holdsMemory() || a.Desired != DesiredStopped:
		return "only the disks of a stopped guest can be moved: stop it first"
	}
	d := &a.Spec.Disks[c.Disk]
	d.SetStorage(c.Storage)
	if d.CheckStorage() != nil {
		return "the storage name is invalid"
	}
	return ""
}

func hasStorage(a *Assignment, c Command) bool {
	return c.Disk >= 0 && c.Disk < len(a.Spec.Disks) && a.Spec.Disks[c.Disk].StorageName() == cmp.Or(c.Storage, DefaultStorage)
}
