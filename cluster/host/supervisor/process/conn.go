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
func (p *Process) connectLoop(ctx context.Context) {
	for {
		select {
		case <-p.exited:
			return
		case <-ctx.Done():
			return
		default:
		}
		c, err := net.Dial("unix", strings.TrimSuffix(p.path, configSuffix)+socketSuffix)
		p.mu.Lock()
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) { // a missing file proves nothing: run_dir may have been emptied
			p.controlClosed = err != nil
		}
		p.mu.Unlock()
		if err == nil {
			p.serveConn(ctx, c)
		} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED) {
			p.log.Warn("connect to the process", zap.Error(err))
		}
		select {
		case <-p.exited:
			return
		case <-ctx.Done():
			return
		case <-time.After(connectInterval):
		}
	}
}

func (p *Process) serveConn(ctx context.Context, c net.Conn) {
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
	go p.sendLoop(ctx, c, conn)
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
			p.events(Reported{p})
		case m.Status != nil:
			p.mu.Lock()
			p.status, p.statusAt = m.Status, time.Now()
			m.Status.Dump = p.updateDump(m.Status.Dump)
			m.Status.Backup = p.updateBackup(m.Status.Backup)
			m.Status.RecentBackups = p.recentBackups
			p.protected = p.protected || m.Status.Mode == string(raftstate.Protected) || m.Status.Mode == ipc.ModeMirrored
			p.mu.Unlock()
			p.events(Reported{p})
		case m.Proposal != nil:
			p.events(Proposed{p, *m.Proposal})
		case m.Gap != nil:
			p.events(*m.Gap)
		}
	}
}

// sendLoop writes pending messages to the process. Each new connection starts with the current assignment and peer.
func (p *Process) sendLoop(ctx context.Context, raw net.Conn, conn *ipc.Conn) {
	var sent *raftstate.Assignment
	var sentPeer *ipc.Peer
	for {
		p.mu.Lock()
		a, peer, commands, answers, key := p.assignment, p.peer, p.commands, p.answers, p.encryptTo
		p.commands, p.answers = nil, nil
		p.mu.Unlock()
		var out []ipc.Message
		// Send answers after the assignment, so that the process already knows their effect.
		if a != nil && a != sent {
			out = append(out, ipc.Message{Assignment: a, EncryptTo: key})
			sent = a
		}
		out = append(out, commands...)
		for _, o := range answers {
			out = append(out, ipc.Message{Answer: &o})
		}
		if peer != nil && peer != sentPeer {
			out = append(out, ipc.Message{Peer: peer})
			sentPeer = peer
		}
		for i, m := range out {
			// A process that does not read must not block the daemon.
			_ = raw.SetWriteDeadline(time.Now().Add(sendTimeout))
			if err := conn.Send(m); err != nil {
				conn.Close()
				p.dropCommands(out[i:])
				return
			}
			if m.File != nil {
				m.File.Close()
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-p.wakeup:
		}
	}
}

func (p *Process) wake() {
	select {
	case p.wakeup <- struct{}{}:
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
func (p *Process) SetPeer(peer ipc.Peer) {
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
func (p *Process) SendKind(kind string) { p.Send(ipc.Command{Kind: kind}) }

// Send queues a command.
func (p *Process) Send(o ipc.Command) { p.enqueue(ipc.Message{Command: &o}) }

// SendFiles queues the command once per file, or once if there are none. The files are closed after they are sent.
func (p *Process) SendFiles(o ipc.Command, files []*os.File) {
	var all []ipc.Message
	o.Files = len(files)
	for i, f := range files {
		o := o
		o.Again = i > 0
		all = append(all, ipc.Message{Command: &o, File: f})
	}
	if len(files) == 0 {
		all = append(all, ipc.Message{Command: &o})
	}
	p.mu.Lock()
	ended := p.hasExited()
	if !ended {
		p.commands = append(p.commands, all...)
	}
	p.mu.Unlock()
	if ended {
		p.dropCommands(all)
	}
	p.wake()
}

// enqueue queues a command, with its file if it has one.
func (p *Process) enqueue(m ipc.Message) {
	p.mu.Lock()
	p.commands = append(p.commands, m)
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
