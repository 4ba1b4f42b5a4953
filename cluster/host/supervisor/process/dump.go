package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// dump is a running dump whose file this daemon creates. The zero value means none.
type dump struct {
	path string
	file fs.FileInfo // nil until the file is created
	// after is the Seq of the process's previous dump.
	after int
}

// Dump makes the process write the guest's memory to a file, which it creates if the process can't. It may block for
// long, because the file system can hang.
func (p *Process) Dump(o ipc.Command, targets hostfile.Targets) error {
	p.mu.Lock()
	takes := p.hello != nil && p.hello.AcceptsFiles
	var last ipc.Dump
	if p.status != nil && p.status.Dump != nil {
		last = *p.status.Dump
	}
	busy := p.dump.path != "" || last.Path != "" && !last.Done
	if takes && !busy {
		p.dump = dump{path: o.Path, after: last.Turn}
	}
	p.mu.Unlock()
	if !takes {
		if err := targets.Check(o.Path); err != nil {
			return fmt.Errorf("create the file of the dump: %w", err)
		}
		p.Send(o)
		return nil
	}
	if busy {
		return errors.New("a dump is being written already")
	}
	f, info, err := create(targets, o.Path)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.dump = dump{}
		return fmt.Errorf("create the file of the dump: %w", err)
	}
	p.dump.file = info
	if p.status != nil { // hide the outcome of the previous dump from readers
		s := *p.status
		s.Dump = &ipc.Dump{Path: o.Path}
		p.status = &s
	}
	p.commands = append(p.commands, ipc.Message{Command: &o, File: f})
	p.wake()
	return nil
}

func create(targets hostfile.Targets, path string) (*os.File, fs.FileInfo, error) {
	f, err := targets.Create(path)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// updateDump processes the reported state of the last dump and returns the state to publish. Until the process has
// received the newest dump command, that dump shows as running. The caller holds p.mu, so a failed dump's file is
// removed in a goroutine.
func (p *Process) updateDump(d *ipc.Dump) *ipc.Dump {
	now := p.dump
	switch {
	case now.path == "":
		return d
	case now.file == nil, d == nil, d.Path != now.path, d.Turn != 0 && d.Turn <= now.after:
		return &ipc.Dump{Path: now.path}
	case !d.Done:
		return d
	}
	p.dump = dump{}
	if d.Error != "" {
		go p.removeDump(now)
	}
	return d
}

// abortDump ends a dump whose command never reached the process.
func (p *Process) abortDump() {
	p.mu.Lock()
	d := p.dump
	p.dump = dump{}
	if p.status != nil {
		s := *p.status
		s.Dump = &ipc.Dump{Path: d.path, Done: true, Error: "the guest's process did not receive the command"}
		p.status = &s
	}
	p.mu.Unlock()
	p.removeDump(d)
}

// removeDump removes the file of a failed dump, if the path still refers to it. The directory may belong to a user, who
// may have redirected the name.
func (p *Process) removeDump(d dump) {
	info, err := os.Lstat(d.path)
	if err == nil && os.SameFile(info, d.file) {
		err = os.Remove(d.path)
	}
	if err != nil {
		p.log.Warn("remove the file of a dump that failed", zap.Error(err))
	}
}
