package diskimage

import (
	"fmt"
	"io"
)

// oddities returns notes about the parts of an accepted image that are not imported.
func (s *source) oddities() []string {
	switch {
	case s.snapshots == 1:
		return []string{"The image contains a snapshot, which is not imported: only the current state is."}
	case s.snapshots > 1:
		return []string{fmt.Sprintf("The image contains %d snapshots, which are not imported: only the current state is.", s.snapshots)}
	}
	return nil
}

// oddities returns notes if the partition table does not match the disk, which reveals a truncated copy or 4096-byte
// sectors.
func oddities(disk io.ReaderAt, size int64) []string {
	const (
		signature = "EFI PART"
		large     = 4096
	)
	head := make([]byte, large+SectorBytes)
	if n, err := disk.ReadAt(head, 0); err != nil && err != io.EOF || n < 2*SectorBytes {
		return nil
	}
	var end int64 // of the area that the table describes, in bytes
	switch {
	case string(head[SectorBytes:][:8]) == signature:
		end = sectors(le.Uint64(head[SectorBytes+32:]) + 1)
	case string(head[large:][:8]) == signature:
		return []string{"Its partition table uses 4,096-byte sectors: the guest's disk needs logical-block=4096."}
	default:
		end = lastPartition(head[:SectorBytes])
	}
	if end > size {
		return []string{fmt.Sprintf("Its partition table describes %d bytes, but the disk has %d: the image may be truncated.", end, size)}
	}
	return nil
}

func sectors(n uint64) int64 { return int64(min(n, 1<<53)) * SectorBytes }

// lastPartition returns the end offset of an MBR's last partition, or 0 if it has none. It also returns 0 for a file
// system's boot sector, which is similar but has other data in place of the table.
func lastPartition(mbr []byte) (end int64) {
	if mbr[510] != 0x55 || mbr[511] != 0xaa {
		return 0
	}
	for at := 446; at < 510; at += 16 {
		e := mbr[at:][:16]
		if e[0] != 0 && e[0] != 0x80 {
			return 0
		}
		if e[4] != 0 {
			end = max(end, sectors(uint64(le.Uint32(e[8:]))+uint64(le.Uint32(e[12:]))))
		}
	}
	return end
}
