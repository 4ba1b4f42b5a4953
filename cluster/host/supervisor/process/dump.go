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

// dump is one under way, for which this daemon makes the file. Its zero value is for none.
type dump struct {
	path string
	file fs.FileInfo // nil: it is not made yet
	// after is the turn of the process's last dump before this one.
	after int
}

// Dump has a process that can't open files write the guest's memory to one. It may take long: the file system can hang.
func (p *Process) Dump(o ipc.Order, targets hostfile.Targets) error {
	p.mu.Lock()
	takes := p.hello != nil && p.hello.TakesFiles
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
		p.Give(o)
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
	if p.status != nil { // whoever looks now is not told how the last one has ended
		s := *p.status
		s.Dump = &ipc.Dump{Path: o.Path}
		p.status = &s
	}
	p.orders = append(p.orders, ipc.Message{Order: &o, File: f})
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

// dumped takes what the process tells of its last dump, and returns what is to be told of it: as long as the process has not heard of the
// newest one, that is under way. p.mu is held, so the file of one that failed is removed beside it.
func (p *Process) dumped(d *ipc.Dump) *ipc.Dump {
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

// removeDump removes a file that holds no dump. Its directory may be a user's, who can have led the name elsewhere meanwhile.
func (p *Process) removeDump(d dump) {
	info, err := os.Lstat(d.path)
	if err == nil && os.SameFile(info, d.file) {
		err = os.Remove(d.path)
	}
	if err != nil {
		p.log.Warn("remove the file of a dump that failed", zap.Error(err))
	}
}
