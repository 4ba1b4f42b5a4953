package diskimage

import (
	"io"
)

// The identifiers of MS-VHDX, as their bytes lie in the file.
const (
	vhdxMetadata       = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	vhdxParameters     = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b"
	vhdxDiskSize       = "\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8"
	vhdxLogicalSector  = "\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f"
	vhdxPhysicalSector = "\xc7\x48\xa3\xcd\x5d\x44\x71\x44\x9c\xc9\xe9\x88\x52\x51\xc5\x56"
)

const (
	vhdxRegions    = 192 << 10
	vhdxMaxEntries = 2047
)

// vhdx reads the few facts of a VHDX that decide whether it can be taken. Whether its log is clean only
// qemu-img says.
func vhdx(r io.ReaderAt) (content, error) {
	c := content{format: VHDX}
	h, err := header(r, vhdxRegions, 16)
	if err != nil {
		return c, err
	}
	count := le.Uint32(h[8:])
	if string(h[:4]) != "regi" || count > vhdxMaxEntries {
		return c, damaged("its region table is unreadable")
	}
	var metadata int64
	for i := range int64(count) {
		e, err := header(r, vhdxRegions+16+i*32, 32)
		if err != nil {
			return c, err
		}
		if string(e[:16]) == vhdxMetadata {
			metadata = int64(le.Uint64(e[16:]))
		}
	}
	if h, err = header(r, metadata, 32); err != nil {
		return c, err
	}
	items := le.Uint16(h[10:])
	if string(h[:8]) != "metadata" || items > vhdxMaxEntries {
		return c, damaged("its metadata is unreadable")
	}
	for i := range int64(items) {
		e, err := header(r, metadata+32+i*32, 32)
		if err != nil {
			return c, err
		}
		if err := c.vhdxItem(r, string(e[:16]), metadata+int64(le.Uint32(e[16:]))); err != nil {
			return c, err
		}
	}
	return c, nil
}

func (c *content) vhdxItem(r io.ReaderAt, id string, at int64) error {
	const hasParent = 2
	switch id {
	case vhdxParameters, vhdxDiskSize, vhdxLogicalSector, vhdxPhysicalSector:
	default:
		return nil
	}
	b, err := header(r, at, 8)
	if err != nil {
		return err
	}
	switch id {
	case vhdxParameters:
		if le.Uint32(b[4:])&hasParent != 0 {
			c.backing = "a checkpoint's base"
		}
	case vhdxDiskSize:
		c.size = int64(le.Uint64(b))
	case vhdxPhysicalSector:
		c.physicalBlock = le.Uint32(b)
	case vhdxLogicalSector:
		c.sectorBytes = int(le.Uint32(b))
	}
	return nil
}
