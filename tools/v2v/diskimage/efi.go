package diskimage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/storage/blockfile"
)

// Boot describes what UEFI firmware finds at the start of a disk.
type Boot string

const (
	BootsEFI   Boot = "efi"   // a partition that can hold a UEFI boot loader
	BootsBoth  Boot = "both"  // such a partition, and BIOS boot code
	BootsNoEFI Boot = "none"  // data, but no such partition
	BootsEmpty Boot = "empty" // only zeros, as on a new disk
)

// tableBytes is enough for any partition table at the start of a disk.
const tableBytes = 1 << 20

// FindBoot checks whether a disk can boot with UEFI. An error means that this cannot be determined before the import.
func FindBoot(ctx context.Context, path string, o Options) (Boot, error) {
	head, err := readHead(ctx, path, o)
	if err != nil {
		return "", err
	}
	return findBoot(head), nil
}

func readHead(ctx context.Context, path string, o Options) ([]byte, error) {
	s, err := openDisk(path, o)
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", path, err)
	}
	defer s.Close()
	head, err := s.diskHead(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the partitions of %s: %w", path, err)
	}
	return head, nil
}

// diskHead returns the first tableBytes of the virtual disk.
func (s *source) diskHead(ctx context.Context) ([]byte, error) {
	from, n := io.NewSectionReader(s, 0, tableBytes), int64(tableBytes)
	switch {
	case s.packed != nil:
		r, err := s.packed.unpack(ctx, io.NewSectionReader(s.from, s.at, s.n), func(int) {})
		if err != nil {
			return nil, err
		}
		if c, ok := r.(io.Closer); ok {
			defer c.Close()
		}
		head, err := io.ReadAll(io.LimitReader(r, n))
		if err != nil {
			return nil, err
		}
		if c, err := recognize(bytes.NewReader(head), int64(len(head))); err != nil || c.format != Raw {
			return nil, fmt.Errorf("%w, and is not a raw disk", ErrPacked)
		}
		return head, nil
	case !s.direct:
		f, err := os.CreateTemp("", "pollux-partitions-*")
		if err != nil {
			return nil, err
		}
		defer func() { f.Close(); os.Remove(f.Name()) }()
		n = min(n, s.size)
		if err := qemuImg(ctx, io.Discard, "convert", "-O", "raw", s.node().window(0, n).String(), local(f.Name())); err != nil {
			return nil, err
		}
		from = io.NewSectionReader(f, 0, n)
	}
	head, err := io.ReadAll(from)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return head, nil
}

// efiPartition is the type GUID of an EFI system partition, C12A7328-F81F-11D2-BA4B-00A0C93EC93B, in GPT byte order.
const efiPartition = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"

// findBoot classifies the start of a disk.
func findBoot(head []byte) Boot {
	if blockfile.IsZero(head) {
		return BootsEmpty
	}
	if slices.ContainsFunc(partitions(head), func(p Partition) bool { return p.Use == ForEFI }) {
		if !blockfile.IsZero(head[:bootCodeBytes]) {
			return BootsBoth
		}
		return BootsEFI
	}
	if hasBootSector(head) && lastPartition(head[:SectorBytes]) == 0 && (string(head[54:57]) == "FAT" || string(head[82:85]) == "FAT") {
		return BootsEFI // an unpartitioned FAT file system, as on a USB stick
	}
	return BootsNoEFI
}
