package store

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/space"
)

// place is where the old content of a page is stored.
type place uint8

const (
	notSaved place = iota
	allZero
	inMemory
	inFile
)

// savedBlock locates the saved pages of a block.
type savedBlock struct {
	slot  uint32
	pages [cbt.BlockBytes / page]place
}

// scratchFiles are a memfd and an unnamed file, by place. Each is created when it is needed.
type scratchFiles [inFile + 1]*os.File

// scratch holds old content. A block has the same slot in both files. They are sparse, so a small write costs only its
// pages.
type scratch struct {
	limits ViewOptions
	dir    string
	files  scratchFiles
	blocks map[int64]savedBlock
	free   []uint32 // slots
}

func (b savedBlock) offset() int64 { return int64(b.slot) * cbt.BlockBytes }

// run returns where the byte at from is stored, and the end of the bytes that follow it in the same place, up to limit.
func (b savedBlock) run(from, limit int64) (where place, end int64) {
	where, end = b.pages[from/page], from&^(page-1)
	for end < limit && b.pages[end/page] == where {
		end += page
	}
	return where, min(end, limit)
}

// read replaces the saved parts of data, which is at an offset in the block.
func (b savedBlock) read(files scratchFiles, data []byte, at int64) (err error) {
	for len(data) > 0 && err == nil {
		where, end := b.run(at, at+int64(len(data)))
		if where == allZero {
			clear(data[:end-at])
		} else if where != notSaved {
			_, err = files[where].ReadAt(data[:end-at], b.offset()+at)
		}
		data, at = data[end-at:], end
	}
	return err
}

// put saves whole pages at an offset in a block. The last one of a disk may be shorter.
func (s *scratch) put(block int64, data []byte, at int64) (err error) {
	b, known := s.blocks[block]
	if n := len(s.free); !known && n > 0 {
		b.slot, s.free = s.free[n-1], s.free[:n-1]
	} else if !known {
		b.slot = uint32(len(s.blocks))
	}
	where, pages := allZero, (int64(len(data))+page-1)/page
	if !blockfile.IsZero(data) {
		if where, err = s.allocate(pages * page); err == nil {
			_, err = s.files[where].WriteAt(data, b.offset()+at)
		}
		if err != nil {
			return err
		}
	}
	for i := range pages {
		b.pages[at/page+i] = where
	}
	s.blocks[block] = b
	return s.checkReserve() // also for zeros: the disk grows then
}

func (s *scratch) allocate(bytes int64) (_ place, err error) {
	if s.limits.Memory.Add(-bytes) >= 0 {
		if s.files[inMemory] == nil {
			fd, err := unix.MemfdCreate("pollux-view", unix.MFD_CLOEXEC)
			if err != nil {
				return 0, os.NewSyscallError("memfd_create", err)
			}
			s.files[inMemory] = os.NewFile(uintptr(fd), "memory of a view")
		}
		return inMemory, nil
	}
	if s.limits.Memory.Add(bytes); s.files[inFile] == nil {
		if s.files[inFile], err = os.OpenFile(s.dir, os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
			return 0, err
		}
	}
	return inFile, nil
}

// checkReserve returns an error if guests need the space that the file uses.
func (s *scratch) checkReserve() error {
	if s.files[inFile] == nil {
		return nil
	}
	if b, err := space.OfFile(s.files[inFile]); err == nil && b.FreeBytes < s.limits.Reserve(b.TotalBytes) {
		return errors.New("the remaining space is reserved for guests")
	}
	return nil
}

// remove frees a block's slot and memory.
func (s *scratch) remove(block int64) {
	b, known := s.blocks[block]
	if !known {
		return
	}
	delete(s.blocks, block)
	s.free = append(s.free, b.slot)
	var memory int64
	for _, where := range b.pages {
		if where == inMemory {
			memory += page
		}
	}
	if memory > 0 && blockfile.Zero(s.files[inMemory], b.offset(), cbt.BlockBytes, true) == nil {
		s.limits.Memory.Add(memory)
	}
}

func (s *scratch) close() {
	for _, f := range s.files {
		if f != nil {
			f.Close()
		}
	}
}
