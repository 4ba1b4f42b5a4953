package netreplay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/fencing"
)

// Other guests on this host send frames to the primary all the time. To bound the cost, a port reads at most one batch
// per readInterval, and the kernel drops the copies that don't fit into the socket.
const (
	readInterval = 20 * time.Millisecond
	socketBytes  = 512 << 10
	batchFrames  = 2048 // more than the socket holds
)

// portID has the interface indexes of a bridge port and its bridge.
type portID struct{ index, bridge int }

// port captures what a bridge port receives for some addresses, before tc and netfilter see it.
type port struct {
	*socket
	macs     []address // in the filter, sorted; nil until there is one
	queue    queue     // guarded by mu
	injector *injector
}

func openPort(index int, macs []address) (*port, error) {
	p := &port{}
	_, err := openSocket(index, unix.SOCK_NONBLOCK, socketBytes, func(s *socket) error {
		p.socket = s
		return errors.Join(p.setFilter(macs), s.enable(unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING))
	})
	return p, err
}

// setFilter selects frames by the last four bytes of their destination. It skips those with a firewall mark, which a
// copy would lack.
func (p *port) setFilter(macs []address) error {
	macs = slices.SortedFunc(slices.Values(macs), func(a, b address) int { return bytes.Compare(a[:], b[:]) })
	if p.macs != nil && slices.Equal(macs, p.macs) {
		return nil
	}
	skip, keep := bpf.RetConstant{}, bpf.RetConstant{Val: maxFrame}
	program := []bpf.Instruction{bpf.LoadExtension{Num: bpf.ExtMark}, bpf.JumpIf{Cond: bpf.JumpEqual, SkipTrue: 1}, skip, bpf.LoadAbsolute{Off: 2, Size: 4}}
	for _, mac := range macs {
		program = append(program, bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipFalse: 1}, keep)
	}
	err := p.attach(append(program, skip))
	if err == nil {
		p.macs = append([]address{}, macs...)
	}
	return err
}

// run reads until the file is closed.
func (p *port) run() {
	for {
		// The poller can fail on a pending socket error, such as a port that went down. Reading clears that.
		if p.conn.Read(p.read) != nil && p.flush() != nil {
			return
		}
		time.Sleep(readInterval)
	}
}

func (p *port) flush() error { return p.conn.Control(func(fd uintptr) { p.read(fd) }) }

// read queues a batch of frames. It returns false if the socket was empty.
func (p *port) read(fd uintptr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	booted := bootTime()
	for i, total := 0, 0; i < batchFrames && total < maxBytes; i++ {
		f, ok := p.receive(int(fd), booted)
		if !ok {
			return i > 0
		}
		if f.data != nil {
			p.queue.add(f)
			total += len(f.data)
		}
	}
	return true
}

func (p *port) expire(now time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.trim(now)
}

// after returns the frames for an address that have arrived after some time.
func (p *port) after(mac address, at time.Duration) []frame {
	if p.flush() != nil {
		return nil // the port has left its bridge
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.trim(fencing.Boot())
	return p.queue.after(mac, at)
}
