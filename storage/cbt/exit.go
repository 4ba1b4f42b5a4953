package cbt

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Offsets of two timestamps in the write-intent record (replica/writeintent).
const (
	exitAt    = 512       // written by RecordExit
	stampedAt = 4096 + 16 // when a process last recorded that it was writing to the disks
)

// RecordExit stores in a write-intent record a time by which all of its guest's processes had exited. If one was
// killed, this distinguishes its last writes from an administrator's, which invalidate the record and the checksums. An
// earlier time is kept until a process has written again, because a repair may have followed it.
func RecordExit(record string, at time.Time) error {
	f, err := openRecord(record)
	if err != nil {
		return err
	}
	defer f.Close()
	if noted := LastExit(f); noted.After(readTime(f, stampedAt)) && noted.Before(at) {
		return nil
	}
	_, err = f.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(at.UnixNano())), exitAt)
	return errors.Join(err, f.Sync())
}

// openRecord opens a write-intent record for the daemon to annotate. One that has never had a base counts as missing.
func openRecord(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || info.Size() <= exitAt {
		f.Close()
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	return f, nil
}

// LastExit returns the time stored by RecordExit, or the Unix epoch.
func LastExit(record io.ReaderAt) time.Time { return readTime(record, exitAt) }

func readTime(record io.ReaderAt, offset int64) time.Time {
	var b [8]byte
	_, _ = record.ReadAt(b[:], offset)
	return time.Unix(0, int64(binary.LittleEndian.Uint64(b[:])))
}
