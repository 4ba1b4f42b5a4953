package memory

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const (
	hugePageSize = 2 << 20
	// hugePageSetting is the host's policy for transparent huge pages (Documentation/admin-guide/mm/transhuge.rst).
	hugePageSetting = "/sys/kernel/mm/transparent_hugepage/enabled"
)

// hugePages decides whether the kernel is advised to use 2 MiB pages. Other code need not know: the kernel splits a huge
// page if a part of it is discarded, replaced or damaged. It is guarded by RAM.repairMu.
type hugePages struct {
	possible   bool // the RAM is from NewHuge
	wanted     bool
	fragmented bool // a part of a huge page was discarded, and khugepaged would fill the hole again
	advised    bool
}

// NewHuge is New for memory that can have transparent huge pages (see UseHugePages). It needs the right to mount.
func NewHuge(size uint64) (*RAM, error) {
	if setting, err := os.ReadFile(hugePageSetting); err != nil || bytes.Contains(setting, []byte("[never]")) {
		return nil, errors.New("transparent huge pages are off in " + hugePageSetting)
	}
	// Before Linux 5.17, a damaged part of a huge page silently becomes zeros. Vendors backport much, so this asks for a
	// later feature of the same code, and not for the version.
	if _, _, e := unix.Syscall(unix.SYS_MADVISE, 0, 0, unix.MADV_COLLAPSE); e != 0 {
		return nil, errors.New("memory errors in huge pages may go unnoticed before Linux 6.1")
	}
	r, err := allocate(size, createHugeFile)
	if err == nil {
		r.huge.possible = true
	}
	return r, err
}

// createHugeFile is like memfd_create. A memfd has huge pages only if shmem_enabled allows that for the whole host, which
// by default it does not. So this file is in a tmpfs of its own, which is attached nowhere and ends with the file.
func createHugeFile(name string) (int, error) {
	fs, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, fmt.Errorf("open a tmpfs: %w", err)
	}
	defer unix.Close(fs)
	const unlimited = "0"
	if err := cmp.Or(unix.FsconfigSetString(fs, "huge", "advise"), unix.FsconfigSetString(fs, "size", unlimited), unix.FsconfigCreate(fs)); err != nil {
		return 0, fmt.Errorf("configure a tmpfs: %w", err)
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOEXEC)
	if err != nil {
		return 0, fmt.Errorf("mount a tmpfs: %w", err)
	}
	defer unix.Close(root)
	name = "memfd:" + name // so /proc shows guest memory under one name
	fd, err := unix.Openat(root, name, unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return 0, err
	}
	_ = unix.Unlinkat(root, name, 0) // no path leads there anyway
	return fd, nil
}

// UseHugePages sets whether the guest's view is populated with 2 MiB pages from now on, where the host has them. Pages
// that exist keep their size. It does nothing unless the RAM is from NewHuge. Once a part of a huge page has been
// discarded, as by a balloon, new pages are small until Clear has reached the end of memory.
func (r *RAM) UseHugePages(use bool) {
	r.repairMu.Lock()
	defer r.repairMu.Unlock()
	r.huge.wanted = use
	r.adviseHuge()
}

// setFragmented sets hugePages.fragmented. The caller holds r.repairMu.
func (r *RAM) setFragmented(is bool) {
	r.huge.fragmented = is
	r.adviseHuge()
}

func (r *RAM) adviseHuge() {
	h := &r.huge
	use, advice := h.possible && h.wanted && !h.fragmented, unix.MADV_NOHUGEPAGE
	if use {
		advice = unix.MADV_HUGEPAGE
	}
	if use != h.advised && unix.Madvise(r.mem, advice) == nil { // either size works
		h.advised = use
	}
}
