package hostcheck

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
)

// daemon describes the local daemon. The zero value means that none is running, or that this user cannot connect to it.
type daemon struct {
	pid   int
	group string // its cgroup, e.g. "/system.slice/pollux.service"
	armed bool   // it has armed the watchdog
}

// daemonTimeout is short because the daemon answers from memory.
const daemonTimeout = 5 * time.Second

func (s system) daemon(ctx context.Context, socket string) (d daemon) {
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	if d.pid = listenerPID(ctx, socket); d.pid == 0 {
		return d
	}
	for line := range strings.Lines(s.text("proc", strconv.Itoa(d.pid), "cgroup")) {
		if group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			d.group = group
		}
	}
	if f, err := console.NewClient(socket).Fencing(ctx); err == nil {
		d.armed = f.Watchdog.Armed
	}
	return d
}

// listenerPID returns the PID of the process that listens on a Unix socket, or 0 if there is none.
func listenerPID(ctx context.Context, socket string) int {
	var dialer net.Dialer
	c, err := dialer.DialContext(ctx, "unix", socket)
	if err != nil {
		return 0
	}
	defer c.Close()
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	if err := raw.Control(func(fd uintptr) {
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	}); err != nil {
		return 0
	}
	return pid
}
