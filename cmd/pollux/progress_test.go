package main

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

func TestProgressShowsTheTimeLeft(t *testing.T) {
	const gib = 1 << 30
	now := time.Unix(1000, 0)
	var out bytes.Buffer
	p := newProgress(&out)
	p.now = func() time.Time { return now }
	for _, step := range []struct {
		after       time.Duration
		done, total int64
		want        string
	}{
		{0, 100 * gib, 1000 * gib, " 10% of 1000 GiB"},
		{100 * time.Millisecond, 101 * gib, 1000 * gib, ""},
		{100 * time.Second, 200 * gib, 1000 * gib, " 20% of 1000 GiB, 1023 MiB/s, 14 min left"},
		{1000 * time.Second, 210 * gib, 1000 * gib, " 21% of 1000 GiB, 102.4 MiB/s, 2 h 11 min left"},
		// Another step begins. The speed of the first one does not apply to it.
		{time.Second, 0, 10 * gib, "  0% of 10 GiB"},
		{10 * time.Second, 5 * gib, 10 * gib, " 50% of 10 GiB, 512 MiB/s, 11 s left"},
		{10 * time.Second, 0, 0, ""},
	} {
		now = now.Add(step.after)
		out.Reset()
		p.update(step.done, step.total)
		if got := strings.TrimPrefix(out.String(), "\r\x1b[K"); got != step.want {
			t.Errorf("%d of %d: %q, want %q", step.done, step.total, got, step.want)
		}
	}
	out.Reset()
	p.end()
	p.end()
	if out.String() != "\r\x1b[K" {
		t.Errorf("the line is removed with %q", out.String())
	}
}
