package diskimage

import (
	"bytes"
	"context"
)

// BootCode rates how likely a BIOS is to boot from a disk. Higher values are more likely.
type BootCode int

const (
	NoBootCode BootCode = iota
	// IdleBootCode has no active partition to start. Windows and parted write such code to data disks.
	IdleBootCode
	ActiveBootCode
)

const bootCodeBytes = 440 // at the start of an MBR

// FindBootCode is like FindBoot, but for a BIOS.
func FindBootCode(ctx context.Context, path string, o Options) (BootCode, error) {
	head, err := readHead(ctx, path, o)
	if err != nil || !hasBootSector(head) || [bootCodeBytes]byte(head) == [bootCodeBytes]byte{} {
		return NoBootCode, err
	}
	const table, active = 446, 0x80
	if (head[table]|head[table+16]|head[table+32]|head[table+48])&active != 0 || bytes.Contains(head[:bootCodeBytes], []byte("GRUB")) {
		return ActiveBootCode, nil
	}
	return IdleBootCode, nil
}
