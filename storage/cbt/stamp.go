package cbt

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockdev"
)

// Stamp changes whenever a disk is written to or replaced. It is zero if that can't be determined.
type Stamp struct {
	Exact Sum // of the inode, size and ctime, or of a block device's write counter
	// File and Content recognize a copy that has kept the size and the modification time, as on another storage.
	File, Content Sum
}

// StampOf returns the Stamp of an open disk. writes is the counter of a block device, and nil for a file.
func StampOf(disk *os.File, writes *blockdev.WriteCounter) Stamp {
	var st unix.Stat_t
	if unix.Fstat(int(disk.Fd()), &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return Stamp{Exact: SumOf([]byte(writes.Text()))}
	}
	sum := func(values ...any) Sum { return SumOf(fmt.Append(nil, values...)) }
	s := Stamp{Exact: sum(st.Ino, st.Size, st.Ctim.Nano())}
	if st.Mtim.Nsec != 0 { // unrelated images can have the same time in whole seconds, as from an archive
		s.File, s.Content = sum(st.Dev, st.Ino), sum(st.Size, st.Mtim.Nano())
	}
	return s
}

// matches reports whether a disk that had the stamp s is unchanged. For the same file only the ctime counts, because it
// can't be reset.
func (s Stamp) matches(now Stamp) bool {
	return s.Exact == now.Exact || s.Content != Sum{} && s.Content == now.Content && s.File != now.File
}
