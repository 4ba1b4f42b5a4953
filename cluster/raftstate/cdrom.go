package raftstate

import (
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/internal/names"
)

// CDROM describes the guest's drive for CD and DVD images. On BusSATA there are two drives.
type CDROM struct {
	Drive bool `json:"drive"` // true if the guest has a drive
	// Medium is the path of the inserted image, the same on all of the guest's hosts. Empty means no medium.
	Medium string `json:"medium,omitempty"`
	// UserFile is to Medium what Spec.UserFiles is to Kernel.
	UserFile bool `json:"user_file,omitempty"`
	Bus      Bus  `json:"bus,omitempty" level:"3"`
	// Second is the medium in drive 1.
	Second Disc `json:"second,omitzero" level:"3"`
}

// Disc is the medium in a drive. Its fields mean the same as those of CDROM.
type Disc struct {
	Medium   string `json:"medium,omitempty"`
	UserFile bool   `json:"user_file,omitempty"`
}

// MaxDrives is the maximum number of CD-ROM drives per guest.
const MaxDrives = 2

// Discs returns one element per drive.
func (c CDROM) Discs() []Disc {
	switch first := (Disc{c.Medium, c.UserFile}); {
	case !c.Drive:
		return nil
	case c.Bus == BusSATA:
		return []Disc{first, c.Second}
	default:
		return []Disc{first}
	}
}

// Empty returns the drives without their media.
func (c CDROM) Empty() CDROM { return CDROM{Drive: c.Drive, Bus: c.Bus.stored()} }

// WithDefaultBus returns c with the default bus for a new guest. If no bus is set, it picks SATA when there are two media, and for
// Windows, whose setup can read only SATA drives.
func (c CDROM) WithDefaultBus(windows bool) CDROM {
	if c.Drive && c.Bus == "" && (windows || c.Second.Medium != "") {
		c.Bus = BusSATA
	}
	return c
}

// ChosenBy records who chose the media: an API user if user is true, otherwise root on a host.
func (c CDROM) ChosenBy(user bool) CDROM {
	c.UserFile, c.Second.UserFile = user && c.Medium != "", user && c.Second.Medium != ""
	return c
}

func (c CDROM) check() error {
	if len(c.Medium) > MaxTextBytes || len(c.Second.Medium) > MaxTextBytes {
		return fmt.Errorf("the medium's path is longer than %d bytes", MaxTextBytes)
	}
	return c.Bus.CheckDrives()
}

// validate is the CD-ROM part of Spec.Validate.
func (c CDROM) validate() (errs []error) {
	if c.Medium != "" && !c.Drive {
		errs = append(errs, errors.New("cdrom: a medium needs a drive, drive = true"))
	}
	if c.Bus != "" && !c.Drive {
		errs = append(errs, errors.New("cdrom: a bus is given, and no drive: name a medium, or none"))
	}
	if c.Second != (Disc{}) && c.Bus != BusSATA {
		errs = append(errs, errors.New("cdrom: a second medium needs the bus sata, for virtio has one drive"))
	}
	for _, medium := range []string{c.Medium, c.Second.Medium} {
		if medium != "" {
			errs = append(errs, CheckMedium(medium))
		}
	}
	return errs
}

// CheckMedium returns an error if path is not a valid path for a medium.
func CheckMedium(path string) error {
	if err := names.File(path); err != nil {
		return fmt.Errorf("medium: %w", err)
	}
	return nil
}

// with returns the drives after applying change to one of them. The bus changes only if change sets one.
func (c CDROM) with(change CDROM, drive int) CDROM {
	if c.Drive = change.Drive; change.Bus != "" {
		c.Bus = change.Bus.stored()
	}
	if drive == 0 {
		c.Medium, c.UserFile = change.Medium, change.UserFile
	} else {
		c.Second = Disc{change.Medium, change.UserFile}
	}
	return c
}

// WithCDROM returns the guest's drives after a SetCDROM, or why the change is rejected. Drives are VM hardware, so they
// can't be added or changed while the guest runs; only their media can.
func (a Assignment) WithCDROM(change CDROM, drive int) (_ CDROM, refused string) {
	old, c := a.Spec.CDROM, a.Spec.CDROM.with(change, drive)
	stopped := a.Mode == Stopped && a.Desired == DesiredStopped
	switch err := change.check(); {
	case !change.Drive:
		refused = "it names no drive"
	case err != nil:
		refused = err.Error()
	case drive < 0 || drive >= MaxDrives:
		refused = fmt.Sprintf("no guest has a drive %d: there are 0 and 1", drive)
	case c.Bus != BusSATA && drive > 0:
		refused = "only a guest with drives on the bus sata has a drive 1"
	case c.Bus != BusSATA && c.Second != Disc{}:
		refused = "virtio has one drive: take the medium out of drive 1 first"
	case !old.Drive && !stopped:
		refused = "the guest has no drive, and gets one only while it is stopped"
	case c.Empty() != old.Empty() && !stopped:
		refused = "the guest's drives move to another bus only while it is stopped"
	case c.Empty() != old.Empty():
		refused = a.HardwareLocked()
	}
	return c, refused
}

// setCDROM changes the medium in one of the guest's drives. It also adds drives to a stopped guest.
func setCDROM(a *Assignment, cmd Command) string {
	c, refused := a.WithCDROM(cmd.CDROM, cmd.Drive)
	if refused == "" {
		a.Spec.CDROM = c
	}
	return refused
}
