// Package installplan decides how a bare machine becomes a host or a witness: what is asked, which answers are taken, and the files and commands that
// follow from them. It is pure; package appliance looks at the machine and carries a plan out.
package installplan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Machine is what the installer finds.
type Machine struct {
	Disks []Disk
	Cards []Card
	TPM   bool // version 2.0
	// Cmdline is the installer's kernel command line. The installed system keeps its consoles.
	Cmdline string
}

// Disk is a whole disk.
type Disk struct {
	Name               string // the kernel's, which may be another one after the next start
	Model, Serial, WWN string
	Bytes              int64
	SectorBytes        int    // logical
	Holds              string // what is on it, for people; "": nothing that is known
	Taken              string // why it must stay as it is; "": it need not
}

// Card is a network card.
type Card struct {
	Name, MAC, Driver string
	Link              bool
}

// leastDisk has room for the system, and as much again for Pollux.
const leastDisk = 16e9

// Unfit says why nothing can be installed on the disk; "": it can.
func (d Disk) Unfit() string {
	if d.Taken == "" && d.Bytes < leastDisk {
		return "is smaller than " + Size(leastDisk)
	}
	return d.Taken
}

// ID is the shortest name by which a file tells the disk from all others.
func (d Disk) ID(all []Disk) string {
	if d.Serial == "" || slices.ContainsFunc(all, func(o Disk) bool { return o != d && o.Serial == d.Serial }) {
		return cmp.Or(d.WWN, d.Serial)
	}
	return d.Serial
}

// Size is a size as it is printed on disks.
func Size(bytes int64) string {
	if bytes < 1e9 {
		return fmt.Sprintf("%d MB", bytes/1e6)
	}
	return fmt.Sprintf("%d GB", bytes/1e9)
}

// disk finds the one that a kernel's name, a serial number or a WWN stands for.
func (m Machine) disk(text string) (Disk, error) {
	found := slices.DeleteFunc(slices.Clone(m.Disks), func(d Disk) bool {
		return text == "" || d.Name != strings.TrimPrefix(text, "/dev/") && !d.isKnownAs(text)
	})
	switch {
	case len(found) == 0:
		return Disk{}, fmt.Errorf("disk %q not found", textfmt.Short(text, shown))
	case len(found) > 1: // volumes of one RAID controller may have its serial number
		return Disk{}, fmt.Errorf("%q matches both %s and %s: use a unique identifier", text, found[0].Name, found[1].Name)
	case found[0].Unfit() != "":
		return Disk{}, fmt.Errorf("%s %s: choose another disk", found[0].Name, found[0].Unfit())
	}
	return found[0], nil
}

func (d Disk) isKnownAs(text string) bool {
	return strings.EqualFold(d.Serial, text) || strings.EqualFold(d.WWN, text)
}

// card finds the one of a name or a MAC address.
func (m Machine) card(text string) (Card, error) {
	for _, c := range m.Cards {
		if c.Name == text || strings.EqualFold(c.MAC, strings.ReplaceAll(text, "-", ":")) {
			return c, nil
		}
	}
	return Card{}, fmt.Errorf("NIC %q not found", textfmt.Short(text, shown))
}

// shown is how much of a wrong answer is repeated.
const shown = 80
