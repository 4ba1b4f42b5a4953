package e2e

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/lockstep"
	"github.com/pollux-ha/pollux/tools/demo"
)

// Confined processes use lanes. The loss of one causes no failover or resync, and the replica can take over afterwards.
func TestLanes(t *testing.T) {
	lanes := lockstep.LanesFor(runtime.NumCPU())
	if lanes == 0 {
		t.Skip("needs two CPUs")
	}
	if !session(t) {
		return
	}
	m := &mirrored{large: newLarge(t, demo.Options{Silence: 4 * time.Second}, 32<<20)}
	m.guest("hosts", "a,b")
	before := m.protected()
	m.reconnect()
	_, err := m.conn.Do("LEDGER.SYNC", "65536")
	m.must(err)
	replica, err := strconv.Atoi(filepath.Base(m.process("b")))
	m.must(err)
	pause := 500 * time.Millisecond
	afterLargeEpoch := func(use func(fds []int)) {
		m.must(unix.Kill(replica, unix.SIGSTOP)) // a slow guest's writes accumulate meanwhile
		time.Sleep(pause)
		pause = min(2*pause, 2*time.Second)
		m.must(unix.Kill(replica, unix.SIGCONT))
		_, err := m.conn.Do("PING")
		m.must(err)
		m.withBusySockets(replica, use)
	}

	m.await("data on all lanes", func() (done bool) {
		afterLargeEpoch(func(fds []int) {
			if done = len(fds) == lanes+1; done {
				dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}}
				m.must(unix.SetsockoptSockFprog(fds[0], unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll))
			}
		})
		return done
	})
	m.await("a stream without lanes", func() (done bool) {
		afterLargeEpoch(func(fds []int) { done = len(fds) == 1 })
		return done
	})
	m.serves()
	if g := m.protected(); g.Term != before.Term {
		t.Fatalf("a lost lane led from term %d to %d", before.Term, g.Term)
	}
	m.failOver("a")
	m.serves()
}

// withBusySockets lends out a process's TCP sockets that have received bulk data. Those that have sent least come first, as a replica's lanes do.
func (m *mirrored) withBusySockets(pid int, use func(fds []int)) {
	process, err := unix.PidfdOpen(pid, 0)
	m.must(err)
	defer unix.Close(process)
	files, err := os.ReadDir(filepath.Join("/proc", strconv.Itoa(pid), "fd"))
	m.must(err)
	var fds []int
	sent, inodes := map[int]uint64{}, map[uint64]bool{}
	for _, f := range files {
		number, _ := strconv.Atoi(f.Name())
		fd, err := unix.PidfdGetfd(process, number, 0)
		if err == unix.EBADF { // closed meanwhile
			continue
		}
		m.must(err)
		defer unix.Close(fd)
		var stat unix.Stat_t // a socket has several descriptors
		m.must(unix.Fstat(fd, &stat))
		if i, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && i.Bytes_received > 64<<10 && !inodes[stat.Ino] {
			fds, sent[fd], inodes[stat.Ino] = append(fds, fd), i.Bytes_sent, true
		}
	}
	slices.SortFunc(fds, func(a, b int) int { return cmp.Compare(sent[a], sent[b]) })
	use(fds)
}
