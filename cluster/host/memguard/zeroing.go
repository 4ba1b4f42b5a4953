package memguard

import (
	"fmt"
	"strconv"
	"strings"
)

// recoverySysctl is 0 if the kernel panics on an uncorrectable memory error. A kernel without the file never replaces a
// page.
const recoverySysctl = "proc/sys/vm/memory_failure_recovery"

// ZeroesDamagedPages reports whether the kernel, when it recovers from a memory error, removes the page from its shared
// memory file, which then reads as zeros. The fix added shmem_error_remove_page to mm/shmem.c. It was reverted before
// 5.16, merged again later, and is backported by distributions, so kernels before 6.0 are checked for that symbol.
// Testing the behavior directly would take a page of physical memory out of use.
func ZeroesDamagedPages(root string) bool {
	major, _, _ := strings.Cut(read(root, "proc/sys/kernel/osrelease"), ".")
	if n, _ := strconv.Atoi(major); n >= 6 {
		return false
	}
	return !strings.Contains(read(root, "proc/kallsyms"), " shmem_error_remove_")
}

// preventZeroing makes such a kernel panic instead, so that guests fail over to an intact copy.
func (g *Guard) preventZeroing() error {
	if value := read(g.root, recoverySysctl); value == "" || value == "0" || !g.zeroes() {
		return nil
	}
	if err := write("0", g.root, recoverySysctl); err != nil {
		return fmt.Errorf("this kernel can replace damaged guest memory with zeros (%w): update it, or set vm.memory_failure_recovery = 0", err)
	}
	return nil
}
