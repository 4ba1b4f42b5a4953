package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// compares has forks get the guest's frames, while the counting client goes on. It would notice an answer of a fork, or a request that is carried out twice.
func (d *drilling) compares() {
	// A slow host may get too few connections into the time, or leave the comparison incomplete.
	for seconds := 1; ; seconds *= 4 {
		c := d.compared(fmt.Sprint(seconds, "s"), "GET", "key")
		if c.Outcome == ipc.Same && c.Seconds == float64(seconds) && c.Answers > c.Connections && c.Connections > 1 {
			break
		}
		if c.Outcome == ipc.Different || seconds > 4 {
			d.t.Fatalf("clients whose answers follow from their requests: %+v", c)
		}
	}

	if c := d.compared("4m", "LEDGER.TIME"); c.Outcome != ipc.Different || c.Reason != "port 6379: the content of a response" {
		d.t.Errorf("a client that asks for the time in microseconds: %+v", c)
	}
	d.await("the difference in the guest's status", func() bool {
		out, _ := d.replica.Command(d.t.Context(), "", "guest", "status", d.guest.Name)
		return strings.Contains(out, "then they differed at port 6379: the content of a response")
	})

	d.comparisons++
	var out string
	var err error
	var pendingCommands sync.WaitGroup
	pendingCommands.Go(func() { out, err = d.command("--probe", "tcp:6379", "--compare", "4m") })
	d.await("answers that are compared", func() bool {
		g, err := d.Node("w").Client().Guest(d.t.Context(), d.guest.Name)
		return err == nil && g.Drill.Running() != nil && g.Drill.Last.State == drill.Comparing && g.Drill.Last.Comparison.Answers > 0
	})
	devices, unread := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", d.forks()[0].PID))
	if _, nicCounters, _ := strings.Cut(string(devices), "card0:"); unread != nil || len(strings.Fields(nicCounters)) == 0 || strings.Fields(nicCounters)[0] != "0" {
		d.t.Errorf("the fork's answers reach its tap:\n%s%v", devices, unread)
	}
	if _, err := d.Node("w").Command(d.t.Context(), "", "guest", "drill", d.guest.Name, "--stop"); err != nil {
		d.t.Fatal(err)
	}
	if pendingCommands.Wait(); err != nil || !strings.Contains(out, "ended without a difference") || !strings.Contains(out, "stopped it") {
		d.t.Errorf("a drill that is stopped while it compares: %v\n%s", err, out)
	}
}

// compared runs a drill with a comparison, while a second client asks something again and again, each time on a new connection.
func (d *drilling) compared(span string, request ...string) ipc.Comparison {
	d.t.Helper()
	ctx, cancel := context.WithCancel(d.t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			raw, err := d.Dial(d.t.Context())
			if err == nil {
				_, err = lincheck.NewConn(raw).Do(request...)
				raw.Close()
			}
			if err != nil {
				d.t.Errorf("%v during a comparison: %v", request, err)
				return
			}
		}
	})
	var r console.DrillResult
	out, err := d.command("--probe", "tcp:6379", "--compare", span, "-o", "json")
	if err != nil || json.Unmarshal([]byte(out), &r) != nil || r.State != drill.Passed || r.Compared() == nil {
		d.t.Fatalf("%v\n%s", err, out)
	}
	d.t.Log(r.Comparison.Description())
	d.comparisons++
	return *r.Comparison
}
