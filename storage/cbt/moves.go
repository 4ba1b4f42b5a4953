package cbt

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"
)

// movesAt is the offset of Moves in the write-intent record (replica/writeintent).
const movesAt = 1024

// Moves maps the files that disks were moved to back to the originals, newest first. The write-intent record identifies
// a disk by inode and ctime, so a move would otherwise invalidate it, and with it the checksums that a crash has left
// open.
type Moves [64]move

type move struct {
	Disk     uint64 // its NameHash
	Inode    uint64 // of the copy
	Modified int64  // the copy's mtime in ns
	Original struct {
		Inode   uint64
		Changed int64 // ctime in ns
	}
}

// NameHash identifies a disk by its file name, in Moves and in undo logs.
func NameHash(disk string) uint64 { return xxh3.HashString(filepath.Base(disk)) }

// ReadMoves returns the moves stored in a write-intent record.
func ReadMoves(record *os.File) *Moves {
	m := new(Moves)
	(&cacheFile{record}).readRecord(m, movesAt)
	return m
}

// Resolve gives the status of a moved disk the original's inode, and also its ctime until the disk is written to. m may
// be nil.
func (m *Moves) Resolve(disk string, st *unix.Stat_t) {
	if m == nil {
		return
	}
	for _, o := range m {
		if o.Disk == NameHash(disk) && o.Inode == st.Ino {
			if st.Ino = o.Original.Inode; st.Mtim.Nano() == o.Modified {
				st.Ctim = unix.NsecToTimespec(o.Original.Changed)
			}
			return
		}
	}
}

// RecordMove durably stores in a write-intent record that a finished copy is about to replace a disk. Both files are
// then valid.
func RecordMove(record, disk, copied string) error {
	f, err := openRecord(record)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	var from, to unix.Stat_t
	if err := errors.Join(unix.Stat(disk, &from), unix.Stat(copied, &to)); err != nil {
		return err
	}
	moves, inode := ReadMoves(f), from.Ino
	moves.Resolve(disk, &from)
	note := move{Disk: NameHash(disk), Inode: to.Ino, Modified: to.Mtim.Nano()}
	note.Original.Inode, note.Original.Changed = from.Ino, from.Ctim.Nano()
	kept := slices.DeleteFunc(moves[:], func(o move) bool { return o.Disk == note.Disk && o.Inode != inode })
	next := Moves{note}
	copy(next[1:], kept)
	return errors.Join((&cacheFile{f}).writeRecord(&next, movesAt), f.Sync())
}
