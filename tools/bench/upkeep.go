package bench

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

const (
	upkeepClients = 6
	// upkeepTarget is the fraction of their reply rate that clients must keep. A loss below 10 % goes unnoticed.
	upkeepTarget = 0.9
	// backupRoot is where hosts allow backups by default.
	backupRoot = "/var/tmp"
)

// upkeepTask is an operation that runs on a guest while it serves clients.
type upkeepTask struct {
	name string
	args func(round int) []string // its command line

	rate, usualRate, gap, usualGap, took samples
}

// upkeep measures the client impact of a drill, a snapshot and a backup of a protected guest (P12).
func (b *bench) upkeep(ctx context.Context) error {
	if err := os.MkdirAll(backupRoot, 0o1777); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(backupRoot, "pollux-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	host, port, _ := net.SplitHostPort(demo.GuestAddress) // a constant
	tasks := []*upkeepTask{
		{name: "a drill", args: func(int) []string {
			return []string{"guest", "drill", demo.GuestName, "--address", host + "/24", "--probe", "tcp:" + port, "--room", "64M"}
		}},
		{name: "a snapshot", args: func(round int) []string {
			return []string{"guest", "snapshot", "create", demo.GuestName, fmt.Sprint("round-", round)}
		}},
		{name: "a backup", args: func(int) []string { return []string{"guest", "backup", demo.GuestName, "--to", dir} }},
	}
	defer func() {
		for _, c := range tasks {
			b.add(row("P12", "replies during "+c.name, "1/s", c.rate).against(c.usualRate.median()).toReach(upkeepTarget).
				withNote("to %d clients while the command runs, which takes %s ms (p50). The guest received %d MB beforehand. Baseline: the higher of the rates before and after",
					upkeepClients, number(round(c.took.median())), storedBytes/1_000_000))
			b.add(row("P12", "the longest gap of any client during "+c.name, "ms", c.gap).against(c.usualGap.median()))
		}
	}()
	return b.withClients(ctx, upkeepClients, "upkeep", func(s *demo.Stage, recorder *lincheck.Recorder) error {
		if err := store(ctx, s); err != nil {
			return err
		}
		for round := range b.count(5, 2) {
			for _, c := range tasks {
				if err := s.Undisturbed(func() error { return c.measure(ctx, s, recorder, round) }); err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
			}
		}
		return nil
	})
}

func (c *upkeepTask) measure(ctx context.Context, s *demo.Stage, r *lincheck.Recorder, round int) error {
	before := r.Now()
	if err := wait(ctx, time.Second); err != nil {
		return err
	}
	begin := r.Now()
	if _, err := s.Node("w").Command(ctx, "", c.args(round)...); err != nil {
		return err
	}
	end := r.Now()
	if err := wait(ctx, end-begin); err != nil {
		return err
	}
	after := r.Now()
	rate := func(from, to time.Duration) float64 {
		return float64(r.Latency(from, to).Replies) / (to - from).Seconds()
	}
	c.took.addTime(end - begin)
	c.rate.add(rate(begin, end))
	c.gap.addTime(r.LongestWait(begin, end))
	c.usualRate.add(max(rate(before, begin), rate(end, after)))
	c.usualGap.addTime(r.LongestWait(end, after))
	return nil
}
