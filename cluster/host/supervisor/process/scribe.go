package process

import (
	"os"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// scribeEvery is the pause before a process that still has no scribe gets another one.
const scribeEvery = 2 * time.Second

// MendScribe gives the process another scribe where the one that writes its events has died. It reports whether it has done so.
func (p *Process) MendScribe() bool {
	p.mu.Lock()
	needs := p.status != nil && p.status.ScribeGone && time.Since(p.scribeSent) >= scribeEvery
	if needs {
		p.scribeSent = time.Now()
	}
	p.mu.Unlock()
	if !needs {
		return false
	}
	if err := p.sendScribe(); err != nil {
		p.log.Error("the process has no event log writer", zap.Error(err))
		return false
	}
	return true
}

// sendScribe starts a scribe and sends the process its socket.
func (p *Process) sendScribe() error {
	cfg, err := ipc.ReadProcessConfig(p.path)
	if err != nil {
		return err
	}
	words, err := os.OpenFile(p.LogPath(), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer words.Close()
	cmd, socket, err := ipc.StartScribe(p.program, cfg, words)
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it says itself why it ends
	p.post(ipc.Message{Order: &ipc.Order{Kind: ipc.OrderScribe}, File: socket})
	return nil
}
