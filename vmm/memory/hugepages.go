package memory

import (
	"fmt"
	"os"
	"regexp"

	"golang.org/x/sys/unix"
)

// sharedHugePages is the sysfs setting for huge pages in shared memory (Documentation/admin-guide/mm/transhuge.rst).
const sharedHugePages = "/sys/kernel/mm/transparent_hugepage/shmem_enabled"

var chosen = regexp.MustCompile(`\[(\w+)\]`)

// hugePageSetting returns the selected value of sharedHugePages, or "never" if the kernel has no such setting.
func hugePageSetting() string {
	have, err := os.ReadFile(sharedHugePages)
	if found := chosen.FindSubmatch(have); err == nil && found != nil {
		return string(found[1])
	}
	return "never"
}

// UseHugePages asks the kernel to use 2 MiB pages from now on, where available. This is transparent to other code: the
// kernel splits a huge page if a part of it is discarded or replaced.
func (r *RAM) UseHugePages() error {
	if have := hugePageSetting(); have == "never" || have == "deny" {
		return fmt.Errorf("this host has no huge pages for guests: write \"advise\" to %s, before a guest's process starts", sharedHugePages)
	}
	if err := unix.Madvise(r.mem, unix.MADV_HUGEPAGE); err != nil {
		return fmt.Errorf("ask for huge pages: %w", err)
	}
	r.hugeRequested = true
	return nil
}

// adviseHuge applies an earlier UseHugePages to a new mapping.
func (r *RAM) adviseHuge(view []byte) {
	if r.hugeRequested {
		_ = unix.Madvise(view, unix.MADV_HUGEPAGE) // it worked before, and small pages are acceptable
	}
}

// MayBeHuge reports whether the kernel may use huge pages for this memory, on request or by default.
func (r *RAM) MayBeHuge() bool {
	switch hugePageSetting() {
	case "always", "within_size", "force":
		return true
	}
	return r.hugeRequested
}
