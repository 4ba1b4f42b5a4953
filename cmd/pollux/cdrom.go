package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) guestCDROMCommand() *cobra.Command {
	var o mutationFlags
	var eject bool
	var r console.SetCDROMRequest
	cmd := p.mutation("cdrom", "Insert or eject an ISO image", `Changes the media in a guest's CD-ROM drive. The guest may be running, but should unmount the old image first. FILE is
library:NAME for an image from "pollux image upload", or a path that has the same image on all hosts of the guest.

If the guest was created without --cdrom, stop it and run this command to add the drive. The sata bus, the default for
Windows and BIOS guests, has two drives.`, &o, false,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			medium := cmd.Flags().Arg(1)
			if eject == (medium != "") {
				return nil, usagef("specify either FILE or --eject")
			}
			r.Medium, r.Operator, r.DryRun = medium, operator(), o.dryRun
			return p.client().SetCDROM(ctx, name, r)
		})
	cmd.Use, cmd.Args = "cdrom NAME {FILE | --eject}", cobra.RangeArgs(1, 2)
	cmd.Flags().BoolVar(&eject, "eject", false, "eject the ISO image")
	cmd.Flags().IntVar(&r.Drive, "drive", 0, "drive number: 0, or 1 on the sata bus")
	cmd.Flags().Var((*driveBus)(&r.Bus), "bus", "set the CD-ROM bus of a stopped guest: virtio or sata")
	return cmd
}

// cdromOption is the flag value for raftstate.Spec.CDROM: a medium, or "none" for an empty drive. Repeating the flag
// sets the second drive.
type cdromOption struct {
	to    *raftstate.CDROM
	given int
}

func (c *cdromOption) Type() string { return "file" }

func (c *cdromOption) String() string { return c.to.Medium }

func (c *cdromOption) Set(v string) error {
	if c.given++; c.given > raftstate.MaxDrives {
		return errTooManyDrives
	}
	if c.to.Drive = true; v == "none" {
		return nil
	}
	if c.given == 1 {
		c.to.Medium = v
	} else {
		c.to.Second.Medium = v
	}
	return raftstate.CheckMedium(v)
}

var errTooManyDrives = errors.New("a guest can have at most two CD-ROM drives")

const driveBusHelp = "CD-ROM bus: virtio (a read-only disk) or sata (two drives, no driver required); --os windows, a BIOS or a second --cdrom selects sata"

// driveBus is the flag value for raftstate.CDROM.Bus.
type driveBus raftstate.Bus

func (b *driveBus) Type() string { return "bus" }

func (b *driveBus) String() string { return string(*b) }

func (b *driveBus) Set(v string) error {
	if v == "" || raftstate.Bus(v).CheckDrives() != nil {
		return errors.New("expected virtio or sata")
	}
	*b = driveBus(v)
	return nil
}

// diskBus is the flag value for raftstate.DiskSpec.Bus.
type diskBus raftstate.Bus

func (b *diskBus) Type() string { return "bus" }

func (b *diskBus) String() string { return string(*b) }

func (b *diskBus) Set(v string) error {
	if v == "" || raftstate.Bus(v).CheckDisk() != nil {
		return errors.New("expected virtio, sata or nvme")
	}
	*b = diskBus(v)
	return nil
}
