package store

import (
	"fmt"
	"io"

	"github.com/zeebo/xxh3"
)

// Stamps makes the disks durable, and returns a text for each that is another one once anybody has written to the disk. Nothing may write to them
// meanwhile. goOn is asked now and then, and its error ends the work.
//
// A file has the time of its last change, which a copy with `cp -a` keeps. A block device has none, and that of a disk whose space is allocated changes
// whenever it is opened: these are read whole.
func (s *Store) Stamps(goOn func() error) ([]string, error) {
	disks := s.Disks()
	stamps := make([]string, len(disks))
	for i, d := range disks {
		var err error
		if stamps[i], err = d.stamp(goOn); err != nil {
			return nil, fmt.Errorf("look at disk %s: %w", d.Name(), err)
		}
	}
	return stamps, nil
}

func (d *Disk) stamp(goOn func() error) (string, error) {
	if !d.ReadOnly {
		if err := d.File.Sync(); err != nil { // unlike Disk.Sync with the file's times
			return "", err
		}
	}
	if d.device == nil && !d.whole {
		info, err := d.Stat()
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%d bytes, changed %d", info.Size(), info.ModTime().UnixNano()), nil
	}
	const piece = 1 << 20
	sum, buf := xxh3.New(), make([]byte, piece)
	for at := int64(0); at < d.Size(); at += piece {
		if _, err := io.CopyBuffer(sum, io.NewSectionReader(d, at, min(piece, d.Size()-at)), buf); err != nil {
			return "", err
		}
		if err := goOn(); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%d bytes, xxh3 %x", d.Size(), sum.Sum128().Bytes()), nil
}
