package process

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// connectLoop keeps a control connection to the process until it exits or ctx ends. It must stop with ctx: the process
// serves only its newest connection, and the next daemon, which may run in this same OS process, must not have to
// compete for it.
func (p *Process) converse(ctx context.Context) {
	for {
		select {
		case <-p.exited:
			return
		case <-ctx.Done():
			return
		default:
		}
		c, err := net.Dial("unix", strings.TrimSuffix(p.path, configSuffix)+socketSuffix)
		if err == nil {
			p.talk(ctx, c)
		} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED) {
			p.log.Warn("connect to the process", zap.Error(err))
		}
		select {
		case <-p.exited:
			return
		case <-ctx.Done():
			return
		case <-time.After(connectEvery):
		}
	}
}

func (p *Process) talk(ctx context.Context, c net.Conn) {
	conn := ipc.NewConn(c)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	m, err := conn.Receive()
	if err != nil {
		return
	}
	if m.Hello == nil || m.Hello.Guest != p.Guest || m.Hello.ProcessID != p.ProcessID {
		p.log.Error("another process is listening on this one's socket", zap.Any("hello", m.Hello))
		return
	}
	p.mu.Lock()
	p.hello, p.conn = m.Hello, conn
	p.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		p.mu.Lock()
		p.conn = nil
		p.mu.Unlock()
	}()
	go p.send(ctx, c, conn)
	p.events(Ready{p})
	for {
		m, err := conn.Receive()
		if err != nil {
			return
		}
		switch {
		case m.Hello != nil:
			p.mu.Lock()
			p.hello = m.Hello
			p.mu.Unlock()
			p.events(Said{p})
		case m.Status != nil:
			p.mu.Lock()
			p.status, p.statusAt = m.Status, time.Now()
			m.Status.Dump = p.dumped(m.Status.Dump)
			m.Status.Backup = p.backedUp(m.Status.Backup)
			m.Status.RecentBackups = p.recentBackups
			p.protected = p.protected || m.Status.Mode == string(raftstate.Protected) || m.Status.Mode == ipc.ModeMirrored
			p.mu.Unlock()
			p.events(Said{p})
		case m.Proposal != nil:
			p.events(Asks{p, *m.Proposal})
		case m.Gap != nil:
			p.events(*m.Gap)
		}
	}
}

// sendLoop writes pending messages to the process. Each new connection starts with the current assignment and peer.
func (p *Process) send(ctx context.Context, raw net.Conn, conn *ipc.Conn) {
	var told *raftstate.Assignment
	var toldPeer *ipc.Peer
	for {
		p.mu.Lock()
		a, peer, orders, answers, key := p.assignment, p.peer, p.orders, p.answers, p.encryptTo
		p.orders, p.answers = nil, nil
		p.mu.Unlock()
		var out []ipc.Message
		// Send answers after the assignment, so that the process already knows their effect.
		if a != nil && a != told {
			out = append(out, ipc.Message{Assignment: a, EncryptTo: key})
			told = a
		}
		out = append(out, orders...)
		for _, o := range answers {
			out = append(out, ipc.Message{Answer: &o})
		}
		if peer != nil && peer != toldPeer {
			out = append(out, ipc.Message{Peer: peer})
			toldPeer = peer
		}
		for i, m := range out {
			// A process that does not read must not block the daemon.
			_ = raw.SetWriteDeadline(time.Now().Add(sendTimeout))
			if err := conn.Send(m); err != nil {
				conn.Close()
				p.dropOrders(out[i:])
				return
			}
			if m.File != nil {
				m.File.Close()
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.poke:
		}
	}
}

func (p *Process) wake() {
	select {
	case p.poke <- struct{}{}:
	default:
	}
}

// Assign sends the process the newest assignment.
func (p *Process) Assign(a raftstate.Assignment) {
	p.mu.Lock()
	p.assignment = &a
	p.mu.Unlock()
	p.wake()
}

// ErrNoEncryption rejects an operation that the process would write in plaintext.
var ErrNoEncryption = errors.New("the guest's process runs an earlier version without encryption: upgrade it with `pollux guest renew`")

// EncryptTo sets the key that is sent with the following assignments.
func (p *Process) EncryptTo(key encryption.PublicKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.encryptTo = key
}

// SetPeer sends the process its peer, if that has changed.
func (p *Process) Meet(peer ipc.Peer) {
	p.mu.Lock()
	if p.peer != nil && p.peer.Equal(peer) {
		p.mu.Unlock()
		return
	}
	p.peer = &peer
	p.mu.Unlock()
	p.wake()
}

// SendKind queues a command without arguments.
func (p *Process) Order(kind string) { p.Give(ipc.Order{Kind: kind}) }

// Send queues a command.
func (p *Process) Give(o ipc.Order) { p.post(ipc.Message{Order: &o}) }

// SendFiles queues the command once per file, or once if there are none. The files are closed after they are sent.
func (p *Process) GiveFiles(o ipc.Order, files []*os.File) {
	var all []ipc.Message
	o.Files = len(files)
	for i, f := range files {
		o := o
		o.Again = i > 0
		all = append(all, ipc.Message{Order: &o, File: f})
	}
	if len(files) == 0 {
		all = append(all, ipc.Message{Order: &o})
	}
	p.mu.Lock()
	ended := p.hasEnded()
	if !ended {
		p.orders = append(p.orders, all...)
	}
	p.mu.Unlock()
	if ended {
		p.dropOrders(all)
	}
	p.wake()
}

// enqueue queues a command, with its file if it has one.
func (p *Process) post(m ipc.Message) {
	p.mu.Lock()
	p.orders = append(p.orders, m)
	p.mu.Unlock()
	p.wake()
}

// Answer sends the process the outcome of a proposal.
func (p *Process) Answer(a ipc.Answer) {
	p.mu.Lock()
	p.answers = append(p.answers, a)
	p.mu.Unlock()
	p.wake()
}

// StatusAge returns the time since the last status report.
func (p *Process) StatusAge() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.statusAt)
}
