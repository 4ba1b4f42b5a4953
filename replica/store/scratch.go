package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/base/cbt"
)

// scratch holds blocks in numbered slots: the first memorySlots in memory, the rest in an unnamed file.
type scratch struct {
	dir     string
	reserve uint64 // bytes of the file system that it leaves free
	memory  [][]byte
	file    *os.File
	slots   int
	free    []int
}

func (s *scratch) put(block []byte) (slot int, err error) {
	if len(s.free) == 0 {
		if err := s.grow(); err != nil {
			return 0, err
		}
		s.free, s.slots = append(s.free, s.slots), s.slots+1
	}
	slot, s.free = s.free[len(s.free)-1], s.free[:len(s.free)-1]
	if slot < memorySlots {
		copy(s.memory[slot], block)
		return slot, nil
	}
	_, err = s.file.WriteAt(block, int64(slot-memorySlots)*cbt.BlockBytes)
	return slot, err
}

// grow prepares one more slot.
func (s *scratch) grow() (err error) {
	if s.slots < memorySlots {
		s.memory = append(s.memory, make([]byte, cbt.BlockBytes))
		return nil
	}
	if s.file == nil {
		if s.file, err = os.OpenFile(s.dir, os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
			return err
		}
	}
	var st unix.Statfs_t
	if unix.Fstatfs(int(s.file.Fd()), &st) == nil && st.Bavail*uint64(st.Bsize) < s.reserve {
		return errors.New("the remaining space is reserved for guests")
	}
	return nil
}

// take reads a slot and frees it.
func (s *scratch) take(slot int, block []byte) (err error) {
	if s.free = append(s.free, slot); slot < memorySlots {
		copy(block, s.memory[slot])
		return nil
	}
	_, err = s.file.ReadAt(block, int64(slot-memorySlots)*cbt.BlockBytes)
	return err
}
