package process

import (
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// eventWriterInterval is the minimum time between attempts to give a process a new event writer.
const eventWriterInterval = 2 * time.Second

// RestartEventWriter gives the process a new event writer if its own has died, and reports whether it did.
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
	output, err := os.OpenFile(p.LogPath(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer output.Close()
	cmd, socket, err := ipc.StartEventWriter(p.argv, cfg, output)
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it logs its own exit reason
	p.enqueue(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandEventWriter}, File: socket})
	return nil
}
