package shim

import (
	"os"

	"golang.org/x/sys/unix"
)

// inMemory is where files take no disk's time.
const inMemory = "/dev/shm"

// KeepInMemory has this process and its children keep temporary files in memory. Members of a cluster wait for their
// disk at each step, and parallel tests would wait for each other there. Machines without enough space for that keep
// using their disk. It is called before the tests begin.
func KeepInMemory() {
	const enough = 2 << 30
	var fs unix.Statfs_t
	if err := unix.Statfs(inMemory, &fs); err != nil || fs.Type != unix.TMPFS_MAGIC || fs.Flags&unix.ST_NOEXEC != 0 || fs.Bavail*uint64(fs.Bsize) < enough {
		return
	}
	if err := os.Setenv("TMPDIR", inMemory); err != nil {
		panic(err)
	}
}
