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

// The record of changes (replica/writeintent) has two times at these offsets.
const (
	exitAt    = 512       // of NoteExit
	stampedAt = 4096 + 16 // at which a process last said that it writes to the disks
)

// NoteExit writes into a record of changes that no process of its guest has outlived a time. If one was killed, this tells its
// last writes from an administrator's, which void the record and the checksums. An earlier note stays until a process has
// written again, because a repair may have followed it.
func NoteExit(record string, at time.Time) error {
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

// openRecord opens a record of changes for the daemon's notes. One that has never had a base counts as missing.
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

// LastExit returns the time of NoteExit, or one long ago.
func LastExit(record io.ReaderAt) time.Time { return readTime(record, exitAt) }

func readTime(record io.ReaderAt, offset int64) time.Time {
	var b [8]byte
	_, _ = record.ReadAt(b[:], offset)
	return time.Unix(0, int64(binary.LittleEndian.Uint64(b[:])))
}
