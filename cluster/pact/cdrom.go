package pact

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/base/names"
)

// CDROM is the guest's drive for images of CDs and DVDs.
type CDROM struct {
	Drive bool `json:"drive"` // the guest has one
	// Medium is the path of the image that is in it, on every host of the guest. Empty: none.
	Medium string `json:"medium,omitempty"`
	// UserFile says of Medium what Spec.UserFiles does of Kernel.
	UserFile bool `json:"user_file,omitempty"`
}

func (c CDROM) check() error {
	if len(c.Medium) > MaxTextBytes {
		return fmt.Errorf("the medium's path is longer than %d bytes", MaxTextBytes)
	}
	return nil
}

// CheckMedium says what is wrong with the path of a medium that is given.
func CheckMedium(path string) error {
	if err := names.File(path); err != nil {
		return fmt.Errorf("medium: %w", err)
	}
	return nil
}

// CanSetCDROM says why the guest can't have its medium changed; "": it can. A drive is a part of the machine, and a machine gets none while it runs.
func (a Assignment) CanSetCDROM() string {
	if !a.Spec.CDROM.Drive && (a.Mode != Stopped || a.Desired != DesiredStopped) {
		return "the guest has no drive, and gets one only while it is stopped"
	}
	if !a.Spec.CDROM.Drive {
		return a.KeepsMachine()
	}
	return ""
}

// setCDROM changes the medium in the guest's drive, and gives a guest that is stopped a drive.
func setCDROM(a *Assignment, cmd Command) string {
	if !cmd.CDROM.Drive {
		return "it names no drive"
	}
	if err := cmd.CDROM.check(); err != nil {
		return err.Error()
	}
	if why := a.CanSetCDROM(); why != "" {
		return why
	}
	a.Spec.CDROM = cmd.CDROM
	return ""
}
