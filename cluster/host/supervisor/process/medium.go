package process

import (
	"context"
	"os"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// mediumRetryInterval is the delay between attempts to open a medium that this host lacks.
const mediumRetryInterval = 10 * time.Second

// drive holds the medium last requested for a drive.
type drive struct {
	raftstate.Disc
	number int
	seq    int // counts the changes
	retry  chan struct{}
}

// Insert makes the process load the media of c into the guest's drives, skipping unchanged drives. open runs in a
// goroutine, because a file system can hang.
func (p *Process) Insert(ctx context.Context, c raftstate.CDROM, open func(raftstate.Disc) (*os.File, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, disc := range c.Discs() {
		if d := &p.drives[i]; d.seq == 0 || d.Disc != disc {
			*d = drive{disc, i, d.seq + 1, make(chan struct{}, 1)}
			go p.insert(ctx, *d, open)
		}
	}
}

// insert sends the medium's file, or the reason why it can't be opened. It retries until it succeeds or another medium
// is requested.
func (p *Process) insert(ctx context.Context, d drive, open func(raftstate.Disc) (*os.File, error)) {
	for reported := ""; ; {
		o := ipc.Command{Kind: ipc.CommandMedium, Path: d.Medium, Drive: d.number}
		var file *os.File
		if d.Medium != "" {
			var err error
			if file, err = open(d.Disc); err != nil {
				o.Unavailable = err.Error()
			}
		}
		p.mu.Lock()
		wanted := p.drives[d.number].seq == d.seq
		if wanted && (o.Unavailable == "" || o.Unavailable != reported) {
			p.commands = append(p.commands, ipc.Message{Command: &o, File: file})
		}
		p.mu.Unlock()
		if !wanted {
			if file != nil {
				file.Close()
			}
			return
		}
		p.wake()
		if reported = o.Unavailable; reported == "" {
			return
		}
		select {
		case <-p.exited:
			return
		case <-ctx.Done():
			return
		case <-d.retry:
		case <-time.After(mediumRetryInterval):
		}
	}
}

// RetryMedia retries missing media immediately.
func (p *Process) RetryMedia() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range p.drives {
		select {
		case d.retry <- struct{}{}:
		default:
		}
	}
}
