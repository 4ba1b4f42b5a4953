package diskimage

import (
	"fmt"
	"io"
)

// Use is the purpose that a partition's type indicates.
type Use int

const (
	ForOthers   Use = iota
	ForEFI          // firmware searches it for a boot loader
	ForDynamics     // holds Windows dynamic volumes, which may span other disks
)

// Partition is an entry of a GPT, or a primary partition of a master boot record. It need not lie within its disk.
type Partition struct {
	Number   int   // from 1
	At, Size int64 // in bytes
	Use      Use
}

// Partition types, as stored in a GPT and in an MBR.
var (
	gptUses = map[string]Use{
		efiPartition: ForEFI,
		"\xa0\x60\x9b\xaf\x31\x14\x62\x4f\xbc\x68\x33\x11\x71\x4a\x69\xad": ForDynamics, // AF9B60A0-1431-4F62-BC68-3311714A69AD
	}
	// UEFI can read any FAT partition.
	mbrUses = map[byte]Use{0xef: ForEFI, 0x01: ForEFI, 0x04: ForEFI, 0x06: ForEFI, 0x0b: ForEFI, 0x0c: ForEFI, 0x0e: ForEFI, 0x42: ForDynamics}
)

// Partitions reads the partition table of a raw disk.
func Partitions(disk io.ReaderAt) ([]Partition, error) {
	head, err := io.ReadAll(io.NewSectionReader(disk, 0, tableBytes))
	if err != nil {
		return nil, fmt.Errorf("read the partition table: %w", err)
	}
	return partitions(head), nil
}

// partitions parses the partition table in head, the start of a disk.
func partitions(head []byte) (all []Partition) {
	for _, sector := range []int{SectorBytes, 4096} {
		if len(head) >= 2*sector && string(head[sector:][:8]) == "EFI PART" {
			return gptPartitions(head, sector)
		}
	}
	if !hasBootSector(head) {
		return nil
	}
	for i := range 4 {
		if e := head[446+16*i:]; e[4] != 0 {
			all = append(all, Partition{i + 1, sectors(uint64(le.Uint32(e[8:]))), sectors(uint64(le.Uint32(e[12:]))), mbrUses[e[4]]})
		}
	}
	return all
}

func hasBootSector(head []byte) bool {
	return len(head) >= SectorBytes && head[510] == 0x55 && head[511] == 0xaa
}

func gptPartitions(head []byte, sector int) (all []Partition) {
	h := head[sector:]
	at, entries, each := le.Uint64(h[72:]), le.Uint32(h[80:]), uint64(le.Uint32(h[84:]))
	if each < 128 || at > uint64(len(head)/sector) {
		return nil
	}
	bytesOf := func(n uint64) int64 { return int64(min(n, 1<<48)) * int64(sector) }
	for i, e := uint32(0), at*uint64(sector); i < entries && e+each <= uint64(len(head)); i, e = i+1, e+each {
		if kind := head[e:][:16]; [16]byte(kind) != [16]byte{} {
			first, last := bytesOf(le.Uint64(head[e+32:])), bytesOf(le.Uint64(head[e+40:]))
			all = append(all, Partition{int(i) + 1, first, max(0, last+int64(sector)-first), gptUses[string(kind)]})
		}
	}
	return all
}
