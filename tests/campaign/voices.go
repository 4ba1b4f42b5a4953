package campaign

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// Frames of the guest from two hosts are no proof that two speak for it: a host that has lost may send late duplicates of what
// was committed in its own term. What it can't know is a question that was put after the other host had spoken.
//
// So the guest is asked all the time, on each host's own cable, each question with a number of its own: who answers one that
// was put after another host's answer had come ran the guest after that one did. Each such change of voices takes a term of its
// own, and the cluster counts the terms: more changes than terms are a split. No clock decides, and nothing that is late is
// taken for a second voice.

// voices counts the changes.
type voices struct {
	host    string        // who spoke last
	since   time.Duration // when its first answer since the last change had come
	changes int
	answers int
}

// take notes an answer from a host to a question that was put at asked; now is when it came.
func (v *voices) take(host string, asked, now time.Duration) {
	v.answers++
	switch {
	case v.host == "":
		v.host, v.since = host, now
	case v.host != host && asked > v.since:
		v.host, v.since = host, now
		v.changes++
	}
}

// An ARP question (RFC 826) needs nothing of the guest but its address. The sender's hardware address, to which the guest
// answers, carries the question's number; the address in the frame's own head stays the same, so that no switch has to learn
// thousands.
const (
	etherHeader = 14
	arpBytes    = 28
	etherARP    = 0x0806
	numberMark  = 0x0a // first byte of a numbered address: locally administered, one station
)

// The asker's addresses, which no machine has.
var (
	askerMAC = net.HardwareAddr{0x02, 0x50, 0x4f, 0x4c, 0x4c, 0x58}
	askerIP  = testbed.LAN.Address(101)
)

// question is the frame that asks who has the address.
func question(number uint32, address net.IP) []byte {
	f := make([]byte, etherHeader+arpBytes)
	copy(f, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	copy(f[6:], askerMAC)
	binary.BigEndian.PutUint16(f[12:], etherARP)
	a := f[etherHeader:]
	copy(a, []byte{0, 1, 8, 0, 6, 4, 0, 1}) // Ethernet, IPv4, lengths, a request
	a[8] = numberMark
	binary.BigEndian.PutUint32(a[10:], number)
	copy(a[14:], askerIP.To4())
	copy(a[24:], address.To4())
	return f
}

// answerTo is the number of the question that a frame answers.
func answerTo(f []byte, address net.IP) (uint32, bool) {
	if len(f) < etherHeader+arpBytes || binary.BigEndian.Uint16(f[12:]) != etherARP {
		return 0, false
	}
	a := f[etherHeader:]
	if binary.BigEndian.Uint16(a[6:]) != 2 || !address.Equal(net.IP(a[14:18])) || a[18] != numberMark || a[19] != 0 {
		return 0, false
	}
	return binary.BigEndian.Uint32(a[20:]), true
}

// listener asks and listens at the hosts' ends of the business network.
type listener struct {
	fd      int
	address net.IP
	ports   map[int]string // hosts by the number of their port
	every   time.Duration
	began   time.Time

	mu      sync.Mutex
	asked   []time.Duration // by number; the first is asked[0]
	voices  voices
	last    map[string]time.Duration // by host: when the newest question was put that it has answered
	changed chan struct{}            // closed and replaced with every answer
	failed  error
	work    sync.WaitGroup
}

// listen begins to ask, until ctx ends.
func listen(ctx context.Context, address net.IP, ports map[int]string, every time.Duration) (*listener, error) {
	// Every protocol: a port's frames are seen before its switch takes them only so. What is no ARP stays in the kernel.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a socket for whole frames: %w", err)
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: 12},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: etherARP, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0xffff},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	err = errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100_000}),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all}),
	)
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("listen to the hosts' ports: %w", err)
	}
	l := &listener{fd: fd, address: address, ports: ports, every: every, began: time.Now(),
		last: make(map[string]time.Duration), changed: make(chan struct{})}
	l.work.Add(2)
	go l.ask(ctx)
	go l.receiveLoop(ctx)
	return l, nil
}

func (l *listener) ask(ctx context.Context) {
	defer l.work.Done()
	tick := time.NewTicker(l.every)
	defer tick.Stop()
	for {
		for port := range l.ports {
			l.mu.Lock()
			number := uint32(len(l.asked))
			l.asked = append(l.asked, time.Since(l.began))
			l.mu.Unlock()
			// A port whose cable is pulled accepts nothing: the request is then simply lost.
			_ = unix.Sendto(l.fd, question(number, l.address), 0, &unix.SockaddrLinklayer{Ifindex: port, Halen: 6})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (l *listener) receiveLoop(ctx context.Context) {
	defer l.work.Done()
	defer unix.Close(l.fd)
	b := make([]byte, 2048)
	for ctx.Err() == nil {
		n, from, err := unix.Recvfrom(l.fd, b, 0)
		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR), errors.Is(err, unix.ENETDOWN):
			continue // an interface that goes down notifies every socket
		case err != nil:
			l.mu.Lock()
			l.failed = fmt.Errorf("listen to the hosts' ports: %w", err)
			l.mu.Unlock()
			return
		}
		port, ok := from.(*unix.SockaddrLinklayer)
		if !ok || port.Pkttype == unix.PACKET_OUTGOING || l.ports[port.Ifindex] == "" {
			continue
		}
		number, ok := answerTo(b[:n], l.address)
		if !ok {
			continue
		}
		l.mu.Lock()
		if int(number) < len(l.asked) {
			l.take(l.ports[port.Ifindex], l.asked[number])
		}
		l.mu.Unlock()
	}
}

func (l *listener) take(host string, asked time.Duration) {
	l.voices.take(host, asked, time.Since(l.began))
	l.last[host] = max(l.last[host], asked)
	close(l.changed)
	l.changed = make(chan struct{})
}

// await waits until a host has answered a question that is put from now on.
func (l *listener) await(ctx context.Context, host string) error {
	now := time.Since(l.began)
	for {
		l.mu.Lock()
		last, changed, err := l.last[host], l.changed, l.failed
		l.mu.Unlock()
		if err != nil || last > now {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("the guest does not answer from host %s: %w", host, context.Cause(ctx))
		}
	}
}

// waitsFor describes what await is waiting for, for the log.
func (l *listener) waitsFor(host string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := "the guest answers from host " + host
	for _, from := range slices.Sorted(maps.Keys(l.last)) {
		text += fmt.Sprintf("; the last question that it answered from %s was put %.0f s ago", from, (time.Since(l.began) - l.last[from]).Seconds())
	}
	return text
}

// mostChanges returns how often the answering host may have changed in so many terms, starting from a protected guest.
// A failover leaves the guest without a replica, and another one needs a Protect in between. Only a planned switchover
// leaves it protected.
func mostChanges(terms int, planned bool) int {
	if planned {
		return terms
	}
	return (terms + 1) / 2
}

// observed returns what has been received so far.
func (l *listener) observed() (voices, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.voices, l.failed
}
