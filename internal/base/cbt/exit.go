package cbt

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// exitAt is where the record of changes (replica/changes) has the time of NoteExit.
const exitAt = 512

// NoteExit writes into a record of changes that a process of its guest has ended. If that was killed, this tells its last
// writes from an administrator's, which void the record and the checksums. A wrong time can only void them needlessly.
func NoteExit(record string, at time.Time) error {
	f, err := os.OpenFile(record, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() <= exitAt {
		return err
	}
	_, err = f.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(at.UnixNano())), exitAt)
	return errors.Join(err, f.Sync())
}

// LastExit returns the time of NoteExit, or one long ago.
func LastExit(record io.ReaderAt) time.Time {
	var b [8]byte
	_, _ = record.ReadAt(b[:], exitAt)
	return time.Unix(0, int64(binary.LittleEndian.Uint64(b[:])))
}
