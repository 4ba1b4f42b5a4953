package diskimage

import (
	"cmp"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
)

// GUIDs from MS-VHDX, in file byte order.
const (
	vhdxMetadata       = "\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e"
	vhdxParameters     = "\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b"
	vhdxDiskSize       = "\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8"
	vhdxLogicalSector  = "\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f"
	vhdxPhysicalSector = "\xc7\x48\xa3\xcd\x5d\x44\x71\x44\x9c\xc9\xe9\x88\x52\x51\xc5\x56"
	vhdxParentLocator  = "\x2d\x5f\xd3\xa8\x0b\xb3\x4d\x45\xab\xf7\xd3\xd8\x48\x34\xab\x0c"
)

const (
	vhdxRegions    = 192 << 10
	vhdxMaxEntries = 2047
)

// vhdx reads the metadata that decides whether a VHDX can be imported. Only qemu-img checks whether its log is clean.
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
	case vhdxParentLocator:
		c.backing = cmp.Or(vhdxParentPath(r, at), c.backing)
		return nil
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
			c.backing = cmp.Or(c.backing, "a checkpoint's base")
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

// vhdxParentPath returns a path from the parent locator at offset at, or "" if it has no readable one.
func vhdxParentPath(r io.ReaderAt, at int64) string {
	const headerBytes, entryBytes, maxEntries = 20, 12, 16
	text := func(offset uint32, n uint16) string {
		b, _ := header(r, at+int64(offset), int(n))
		b, _ = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder().Bytes(b)
		return string(b)
	}
	h, err := header(r, at, headerBytes)
	if err != nil {
		return ""
	}
	for i := range int64(min(le.Uint16(h[18:]), maxEntries)) {
		e, err := header(r, at+headerBytes+i*entryBytes, entryBytes)
		if err == nil && strings.HasSuffix(text(le.Uint32(e), le.Uint16(e[8:])), "_path") { // relative_path, volume_path or absolute_win32_path
			return text(le.Uint32(e[4:]), le.Uint16(e[10:]))
		}
	}
	return ""
}
