package volume

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Generation is the generation of a disk that is open. A nil one does nothing. Its methods are safe for concurrent use.
type Generation struct {
	record, stamp *os.File

	mu   sync.Mutex
	last stamp
	// incomplete means that last may not be in both files. It is written again before another generation begins.
	incomplete bool
}

// NewGeneration takes over the files from OpenGeneration, and returns nil if there are none.
func NewGeneration(files []*os.File) (*Generation, error) {
	if len(files) == 0 {
		return nil, nil
	}
	g := &Generation{record: files[0], stamp: files[1]}
	var err error
	if g.last, _, err = readStamp(g.record); err != nil {
		return nil, errors.Join(err, closeAll(files))
	}
	return g, nil
}

// Reset is Accept for a link that may have got another target. It must precede any other use of g.
func (g *Generation) Reset(link string) error {
	g.last.File = fileKey(link)
	return g.Accept()
}

// Accept makes the open file the recorded copy, whichever generation it had.
func (g *Generation) Accept() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last.ChangedInUse = false
	return g.begin(time.Time{})
}

// Check returns an error that wraps ErrChangedInUse if the stamp is no longer the one that was written. It records that
// durably, so that Check, Advance and Verify fail from then on, whatever happens to the stamp. Other errors imply
// nothing about the disk.
func (g *Generation) Check() error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.check()
}

func (g *Generation) check() (err error) {
	if !g.last.ChangedInUse {
		// The page cache would hide a rollback on a file server.
		_ = control(g.stamp, func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
		found, _, readErr := readStamp(g.stamp)
		if readErr != nil {
			return fmt.Errorf("read the disk's generation: %w", readErr)
		}
		if found.shows(g.last.Generation) || g.incomplete && found.shows(g.last.Previous) {
			return nil
		}
		g.last.ChangedInUse, g.last.Time = true, time.Now().Unix()
		err = g.last.write(g.record)
	}
	return errors.Join(fmt.Errorf("%s %w", strings.TrimSuffix(g.stamp.Name(), GenerationSuffix), ErrChangedInUse), err)
}

// Advance durably begins a new generation, unless Check fails. closed is the disk's durable modification time if it is
// being closed, and otherwise zero.
func (g *Generation) Advance(closed time.Time) error {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.check(); err != nil {
		return err
	}
	if g.incomplete {
		if err := g.write(); err != nil {
			return err
		}
	}
	return g.begin(closed)
}

func (g *Generation) begin(closed time.Time) error {
	g.last.Previous, g.last.Generation = g.last.Generation, rand.Text()
	g.last.Time, g.last.Modified = time.Now().Unix(), max(closed.Unix(), 0)
	return g.write()
}

func (g *Generation) write() error {
	err := g.last.write(g.stamp)
	if err == nil {
		err = g.last.write(g.record)
	}
	if g.incomplete = err != nil; err != nil {
		return fmt.Errorf("advance the disk's generation: %w", err)
	}
	return nil
}

// Close closes the files, without waiting for an Advance that hangs.
func (g *Generation) Close() error {
	if g == nil {
		return nil
	}
	return closeAll([]*os.File{g.record, g.stamp})
}
