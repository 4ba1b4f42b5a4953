package memory

import (
	"fmt"
	"io"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Replace replaces an unreadable page with a fresh one that holds data. It is atomic for a running guest, which sees
// either the old page or the new one. The page is not marked dirty, because data is its content at the last checkpoint.
func (r *RAM) Replace(index int, data []byte) error {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	return r.replace(index, data)
}

// replace implements Replace. The caller holds r.repairMu.
func (r *RAM) replace(index int, data []byte) error {
	if index < 0 || index >= r.Pages() || len(data) != PageSize {
		return fmt.Errorf("replace page %d of %d with %d bytes: %w", index, r.Pages(), len(data), unix.EINVAL)
	}
	// Punching the bad page out of the RAM file and rewriting it would briefly expose zeros to the guest. Mapping a
	// one-page file over it does not.
	fd, err := unix.MemfdCreate("pollux-healed-page", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("create a memfd for page %d: %w", index, err)
	}
	defer unix.Close(fd)
	if n, err := unix.Pwrite(fd, data, 0); err != nil {
		return fmt.Errorf("fill a fresh page for page %d: %w", index, err)
	} else if n != PageSize {
		return fmt.Errorf("fill a fresh page for page %d: %w", index, io.ErrShortWrite)
	}
	if r.replaced == nil {
		r.replaced = make(map[int]bool)
	}
	r.replaced[index] = true
	err = mapPage(r.ImageBytes(), index, fd)
	switch {
	case err != nil:
	case r.branch != nil:
		err = r.branch.deferMapping(index, fd)
	case r.isSplit():
		err = mapPage(r.mem, index, fd)
	}
	if err == nil {
		delete(r.damaged, index)
	}
	return err
}

// deferMapping keeps a replacement page's memfd until the branch ends. Mapping it now would let the guest write to the
// Image.
func (b *branch) deferMapping(page, fd int) error {
	kept, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("keep the fresh page %d: %w", page, err)
	}
	if older, is := b.replaced[page]; is {
		unix.Close(older)
	}
	b.replaced[page] = kept
	return nil
}

// mapPage maps a replacement page's memfd over a page of view.
func mapPage(view []byte, page, fd int) error {
	if _, err := unix.MmapPtr(fd, 0, unsafe.Pointer(&view[page*PageSize]), PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_FIXED); err != nil {
		return fmt.Errorf("map a fresh page over page %d: %w", page, err)
	}
	return nil
}

// remap maps the RAM file over the guest's view, shared or private.
func (r *RAM) remap(how int) error {
	if _, err := unix.MmapPtr(r.fd, 0, unsafe.Pointer(&r.mem[0]), uintptr(len(r.mem)), unix.PROT_READ|unix.PROT_WRITE, how|unix.MAP_FIXED|unix.MAP_NORESERVE); err != nil {
		return fmt.Errorf("map %d bytes of guest memory again: %w", len(r.mem), err)
	}
	r.huge.advised = false // the advice has gone with the old mapping
	return nil
}
