package consoles

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// pollInterval is how often a guest's console is polled while a request waits for output.
	pollInterval = 40 * time.Millisecond
	// MaxWait is how long a request may wait for new output.
	MaxWait = 10 * time.Second
)

// cursor encodes a position in a console's output: a host and an offset in its file.
func cursor(host string, at int64) string { return host + "/" + strconv.FormatInt(at, 10) }

// startOffset returns the local file offset for a cursor. For a guest that has moved, it is where its process on this
// host began to write.
func (c *Consoles) startOffset(guest, after string) int64 {
	host, at, _ := strings.Cut(after, "/")
	if n, err := strconv.ParseInt(at, 10, 64); err == nil && host == c.p.Host {
		return max(n, 0)
	}
	if a, err := c.p.Node.Find(guest); err == nil && a.Primary.Host == c.p.Host && c.p.Supervisors != nil {
		if p := c.p.Supervisors.Supervisor(guest).Process(a.Primary); p != nil {
			hello, _, _ := p.LastReport()
			return hello.ConsoleOffset
		}
	}
	return 0
}

// follow waits until a guest of this host has written something after a cursor, or until the wait is over.
func (c *Consoles) follow(ctx context.Context, q readRequest) (t Text, err error) {
	path := disks.ConsoleLog(c.p.Config.GuestDir(q.Guest))
	at := c.startOffset(q.Guest, q.After)
	over := time.After(min(time.Duration(q.WaitMS)*time.Millisecond, MaxWait))
	for {
		t, err = c.read(ctx, func() (Text, error) {
			text, next, err := readAfter(path, at, clampBytes(q.Bytes))
			return Text{c.p.Host, text, cursor(c.p.Host, next)}, err
		})
		if err != nil || t.Text != "" {
			return t, err
		}
		select {
		case <-time.After(pollInterval):
		case <-over:
			return t, nil
		case <-ctx.Done():
			return t, fmt.Errorf("read the console: %w", ctx.Err())
		}
	}
}

// readAfter returns the output after an offset, and the offset at which it ends. Only the newest limit bytes are
// returned. If the file has become shorter, it was rotated, and the missing part is at the end of its predecessor.
func readAfter(path string, at, limit int64) (text string, next int64, err error) {
	f, size, err := openRegular(path)
	if f == nil {
		return "", 0, err
	}
	defer f.Close()
	if size == at {
		return "", at, nil
	}
	var b []byte
	from := at
	if size < at {
		_, earlier, err := readEnd(path+".1", 0)
		if err == nil && earlier > at {
			b, _, err = readEnd(path+".1", min(earlier-at, limit))
		}
		if err != nil {
			return "", at, err
		}
		from = 0
	}
	newest, err := readSection(f, max(from, size-limit), size)
	if err != nil {
		return "", at, err
	}
	b = append(b, newest...)
	b = b[max(0, int64(len(b))-limit):]
	whole := textfmt.WholeRunes(b)
	if len(whole) == 0 {
		return "", at, nil // retry from the same offset once there is more
	}
	return validUTF8(whole), size - int64(len(b)-len(whole)), nil
}
