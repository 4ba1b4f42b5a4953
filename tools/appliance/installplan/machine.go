// Package installplan plans the installation of a host or a witness on a bare machine: the questions, the validation of
// the answers, and the resulting files and commands. It does no I/O; package appliance probes the machine and executes
// the plan.
package installplan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Machine is the hardware that the installer has found.
type Machine struct {
	Disks []Disk
	NICs  []NIC
	TPM   bool // version 2.0
	// Cmdline is the installer's kernel command line. The installed system keeps its consoles.
	Cmdline string
}

// Disk is a whole disk.
type Disk struct {
	Name               string // kernel name, which may change at the next boot
	Model, Serial, WWN string
	Bytes              int64
	SectorBytes        int    // logical
	Holds              string // its content, for display; empty if nothing is recognized
	Taken              string // why it must not be modified; empty if it may be
}

// NIC is a network interface.
type NIC struct {
	Name, MAC, Driver string
	Link              bool
}

// minDiskBytes is enough for the system, and as much again for Pollux.
const minDiskBytes = 16e9

// Unfit returns the reason why the disk cannot be installed on, or "" if it can.
func (d Disk) Unfit() string {
	if d.Taken == "" && d.Bytes < minDiskBytes {
		return "is smaller than " + Size(minDiskBytes)
	}
	return d.Taken
}

// ID returns the identifier for the disk in an answer file: its serial number if that is unique in all, or else its WWN
// if it has one.
func (d Disk) ID(all []Disk) string {
	if d.Serial == "" || slices.ContainsFunc(all, func(o Disk) bool { return o != d && o.Serial == d.Serial }) {
		return cmp.Or(d.WWN, d.Serial)
	}
	return d.Serial
}

// Size formats a size in decimal units, as on a disk's label.
func Size(bytes int64) string {
	if bytes < 1e9 {
		return fmt.Sprintf("%d MB", bytes/1e6)
	}
	return fmt.Sprintf("%d GB", bytes/1e9)
}

// disk returns the usable disk with the given kernel name, serial number or WWN.
func (m Machine) disk(text string) (Disk, error) {
	found := slices.DeleteFunc(slices.Clone(m.Disks), func(d Disk) bool {
		return text == "" || d.Name != strings.TrimPrefix(text, "/dev/") && !d.isKnownAs(text)
	})
	switch {
	case len(found) == 0:
		return Disk{}, fmt.Errorf("disk %q not found", textfmt.Short(text, maxQuoted))
	case len(found) > 1: // volumes of one RAID controller may share its serial number
		return Disk{}, fmt.Errorf("%q matches both %s and %s: use a unique identifier", text, found[0].Name, found[1].Name)
	case found[0].Unfit() != "":
		return Disk{}, fmt.Errorf("%s %s: choose another disk", found[0].Name, found[0].Unfit())
	}
	return found[0], nil
}

func (d Disk) isKnownAs(text string) bool {
	return strings.EqualFold(d.Serial, text) || strings.EqualFold(d.WWN, text)
}

// findNIC returns the NIC with the given name or MAC address.
func (m Machine) findNIC(text string) (NIC, error) {
	for _, c := range m.NICs {
		if c.Name == text || strings.EqualFold(c.MAC, strings.ReplaceAll(text, "-", ":")) {
			return c, nil
		}
	}
	return NIC{}, fmt.Errorf("NIC %q not found", textfmt.Short(text, maxQuoted))
}

// maxQuoted limits how much of an invalid answer an error repeats.
const maxQuoted = 80
