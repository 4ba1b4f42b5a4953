package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/loads"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The guest. Every system runs it from the same files, with one vCPU.
const (
	guestKernel = "/guest/vmlinuz"
	guestInitrd = "/guest/initrd"
)

// guestMiB is its memory. Three copies of it, which COLO has, fit into the smallest lab host.
func (t *trial) guestMiB() int {
	if t.server == redisServer {
		return 256
	}
	return 320
}

// waitTimeout bounds the wait for what must happen: a guest's first reply, a first copy, replies after a fault. An idle
// lab host's clock runs fast.
const waitTimeout = 2 * time.Minute

// trial measures how one hypervisor runs the guest.
type trial struct {
	options
	began   time.Time
	systems []*system
	lab     *testbed.Lab
	clients loads.Server
}

// run makes one of the trials. Where it fails, that belongs to the figures.
func (t *trial) run(ctx context.Context, measure func(context.Context, *trial) error) {
	if err := measure(ctx, t); err != nil {
		if len(t.systems) == 0 {
			t.system("set-up")
		}
		last := t.systems[len(t.systems)-1]
		t.fail(last, "ended", err)
	}
}

// system begins the figures of another way to run the guest.
func (t *trial) system(name string) *system {
	s := &system{Name: name, Gaps: make(map[event]*gap)}
	t.systems = append(t.systems, s)
	return s
}

// fail notes that something went wrong, and goes on.
func (t *trial) fail(s *system, what string, err error) {
	t.logf("%s, %s: %v", s.Name, what, err)
	s.Failures = append(s.Failures, fmt.Sprintf("%s: %v", what, err))
}

// logf prints a progress line.
func (t *trial) logf(format string, a ...any) {
	fmt.Fprintf(os.Stderr, "%7.2f s  %s\n", time.Since(t.began).Seconds(), fmt.Sprintf(format, a...))
}

// kernelCommandLine is the guest's.
func (t *trial) kernelCommandLine() string {
	// With tmpfs the guest's files could take half of the memory that is free while they are unpacked, which is too little for a database.
	line := t.cmdline + " rootfstype=ramfs address=" + loads.Address
	if t.NoDelay { // the kernel makes a variable of it
		line += " " + loads.NoDelay
	}
	return line
}

// dial connects a client to the guest.
func (t *trial) dial(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return t.lab.Dial(ctx, demo.GuestAddress)
}

// cutPower cuts a host's power without its peers being notified: its links go silent first. The returned channel
// reports when everything on the host has stopped.
func cutPower(m *testbed.Machine) (<-chan error, error) {
	if err := m.Cut(testbed.Silent); err != nil {
		return nil, err
	}
	off := make(chan error, 1)
	go func() { off <- m.PowerOff() }()
	return off, nil
}
