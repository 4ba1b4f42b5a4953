package process

import (
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// eventWriterInterval is the pause before a process that still has no event writer gets another one.
const eventWriterInterval = 2 * time.Second

// RestartEventWriter gives the process another event writer where the one that writes its events has died. It reports whether it has done so.
func (p *Process) RestartEventWriter() bool {
	p.mu.Lock()
	needs := p.status != nil && p.status.EventWriterGone && time.Since(p.eventWriterSent) >= eventWriterInterval
	if needs {
		p.eventWriterSent = time.Now()
	}
	p.mu.Unlock()
	if !needs {
		return false
	}
	if err := p.sendEventWriter(); err != nil {
		p.log.Error("the process has no event log writer", zap.Error(err))
		return false
	}
	return true
}

// sendEventWriter starts an event writer and sends the process its socket.
func (p *Process) sendEventWriter() error {
	cfg, err := ipc.ReadProcessConfig(p.path)
	if err != nil {
		return err
	}
	words, err := os.OpenFile(p.LogPath(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer words.Close()
	cmd, socket, err := ipc.StartEventWriter(p.program, cfg, words)
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it says itself why it ends
	p.post(ipc.Message{Order: &ipc.Order{Kind: ipc.OrderEventWriter}, File: socket})
	return nil
}
