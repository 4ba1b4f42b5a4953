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
	// lookEvery is how often the console of a guest is looked at for whoever waits for more.
	lookEvery = 40 * time.Millisecond
	// MaxWait is how long an answer may wait for something new.
	MaxWait = 10 * time.Second
)

// place is an end of a console's text: how long the file was on a host.
func place(host string, at int64) string { return host + "/" + strconv.FormatInt(at, 10) }

// from says where to go on behind a place. A guest that has moved goes on where its process here has begun to write.
func (c *Consoles) from(guest, after string) int64 {
	host, at, _ := strings.Cut(after, "/")
	if n, err := strconv.ParseInt(at, 10, 64); err == nil && host == c.p.Host {
		return max(n, 0)
	}
	if a, err := c.p.Node.Find(guest); err == nil && a.Primary.Host == c.p.Host && c.p.Supervisors != nil {
		if p := c.p.Supervisors.Supervisor(guest).Process(a.Primary); p != nil {
			hello, _, _ := p.Said()
			return hello.ConsoleFrom
		}
	}
	return 0
}

// follow waits until a guest of this host has written something behind a place, or until the time is over.
func (c *Consoles) follow(ctx context.Context, q question) (t Text, err error) {
	path := disks.ConsoleLog(c.p.Config.GuestDir(q.Guest))
	at := c.from(q.Guest, q.After)
	over := time.After(min(time.Duration(q.WaitMS)*time.Millisecond, MaxWait))
	for {
		t, err = c.read(ctx, func() (Text, error) {
			text, next, err := behind(path, at, limited(q.Bytes))
			return Text{c.p.Host, text, place(c.p.Host, next)}, err
		})
		if err != nil || t.Text != "" {
			return t, err
		}
		select {
		case <-time.After(lookEvery):
		case <-over:
			return t, nil
		case <-ctx.Done():
			return t, fmt.Errorf("read the console: %w", ctx.Err())
		}
	}
}

// behind is what a console's file has behind a place, and where that ends. Of more than most bytes it is the newest part. Where the file has become
// shorter, what is missing lies at the end of the earlier one.
func behind(path string, at, most int64) (text string, next int64, err error) {
	f, size, err := regular(path)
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
		_, earlier, err := end(path+".1", 0)
		if err == nil && earlier > at {
			b, _, err = end(path+".1", min(earlier-at, most))
		}
		if err != nil {
			return "", at, err
		}
		from = 0
	}
	newest, err := section(f, max(from, size-most), size)
	if err != nil {
		return "", at, err
	}
	b = append(b, newest...)
	b = b[max(0, int64(len(b))-most):]
	whole := textfmt.WholeRunes(b)
	if len(whole) == 0 {
		return "", at, nil // and from there again, once there is more
	}
	return valid(whole), size - int64(len(b)-len(whole)), nil
}
