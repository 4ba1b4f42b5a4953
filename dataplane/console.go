package dataplane

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"go.uber.org/zap"
)

const (
	consoleLimit        = 1 << 20     // bytes buffered for the disk; beyond that the oldest are dropped
	consoleFlushTimeout = time.Second // how long an exiting process waits for them to be written
	// consoleRotateBytes is the size in bytes at which the log is rotated. The newest consoleRotateBytes bytes are
	// always kept, and never more than twice that.
	consoleRotateBytes = 8 << 20
	// consoleRotatedSuffix is the file name suffix of the rotated log.
	consoleRotatedSuffix = ".1"
)

// consoleLog keeps the guest's most recent console output. It writes asynchronously, because guest output must never
// wait for a host disk. It rotates by copying: the files belong to root, so the process can't rename them.
type consoleLog struct {
	f, rotated      *os.File // rotated is nil if the log is not a file
	startSize, size int64    // size of f at process start, and now
	lastError       string   // error of the last write, already logged
	log             *zap.Logger
	wake            chan struct{} // capacity 1
	stop, done      chan struct{}

	mu      sync.Mutex
	pending []byte
	lost    int // bytes dropped before pending
}

// openConsoleLog opens the log at path for appending. Stored before level 2: it may have grown without a limit.
func openConsoleLog(path string, log *zap.Logger) (*consoleLog, error) {
	var files [2]*os.File
	for i, name := range []string{path, path + consoleRotatedSuffix} {
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			if i > 0 {
				files[0].Close()
			}
			return nil, fmt.Errorf("open the console log: %w", err)
		}
		files[i] = f
	}
	info, err := files[0].Stat()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the console log: %w", err), files[0].Close(), files[1].Close())
	}
	return newConsoleLog(files[0], files[1], info.Size(), log), nil
}

func newConsoleLog(f, rotated *os.File, size int64, log *zap.Logger) *consoleLog {
	c := &consoleLog{f: f, rotated: rotated, startSize: size, size: size, log: log, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	go c.run()
	return c
}

// startOffset returns the log's size at process start. c may be nil.
func (c *consoleLog) startOffset() int64 {
	if c == nil {
		return 0
	}
	return c.startSize
}

// write buffers a copy of p without blocking. On overflow it drops the oldest output, which matters least.
func (c *consoleLog) write(p []byte) {
	c.mu.Lock()
	if len(c.pending)+len(p) > consoleLimit {
		drop := min(len(c.pending), len(p)+consoleLimit/2) // drop extra, so that this is rare
		c.pending = append(c.pending[:0], c.pending[drop:]...)
		c.lost += drop
		if excess := len(p) - consoleLimit; excess > 0 {
			p = p[excess:]
			c.lost += excess
		}
	}
	c.pending = append(c.pending, p...)
	c.mu.Unlock()
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *consoleLog) run() {
	defer close(c.done)
	for stopping := false; !stopping; {
		select {
		case <-c.wake:
		case <-c.stop:
			stopping = true
		}
		c.mu.Lock()
		p, lost := c.pending, c.lost
		c.pending, c.lost = nil, 0
		c.mu.Unlock()
		if lost > 0 {
			p = append(fmt.Appendf(nil, "\n[%d bytes are missing here: the disk was too slow]\n", lost), p...)
		}
		c.logError(c.put(p))
	}
	c.f.Close()
	if c.rotated != nil {
		c.rotated.Close()
	}
}

// put writes p, rotating the log first if necessary.
func (c *consoleLog) put(p []byte) error {
	if c.rotated != nil && c.size+int64(len(p)) > consoleRotateBytes {
		if err := c.rotate(); err != nil {
			return err
		}
	}
	n, err := c.f.Write(p)
	c.size += int64(n)
	return err
}

// rotate rotates the log. A crash midway loses none of the newest output: it is in one file or in both.
func (c *consoleLog) rotate() error {
	if err := c.rotated.Truncate(0); err != nil {
		return err
	}
	// Hide the file types, or io.Copy would use system calls that the sandbox forbids.
	_, err := io.CopyBuffer(struct{ io.Writer }{c.rotated}, struct{ io.Reader }{c.tail(consoleRotateBytes)}, make([]byte, 256<<10))
	var rest []byte
	if err != nil { // the disk is full: keep a short tail and free the rest
		if rest, err = io.ReadAll(c.tail(consoleLimit)); err != nil {
			return err
		}
		if err := c.rotated.Truncate(0); err != nil {
			return err
		}
	}
	if err := c.f.Truncate(0); err != nil {
		return err
	}
	n, err := c.f.Write(rest)
	c.size = int64(n)
	return err
}

// tail returns a reader of at most the last n bytes of the log.
func (c *consoleLog) tail(n int64) io.Reader {
	return io.NewSectionReader(c.f, max(0, c.size-n), n)
}

// logError logs the result of a write only if it differs from the previous one.
func (c *consoleLog) logError(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text == c.lastError {
		return
	}
	if c.lastError = text; err != nil {
		c.log.Warn("the console log can't be written", zap.Error(err))
	} else {
		c.log.Info("the console log can be written again")
	}
}

// close flushes the buffer, waiting at most consoleFlushTimeout.
func (c *consoleLog) close() {
	close(c.stop)
	select {
	case <-c.done:
	case <-time.After(consoleFlushTimeout):
	}
}

func (p *process) writeConsole(b []byte) {
	if p.console != nil {
		p.console.write(b)
	}
}
