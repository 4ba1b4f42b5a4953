package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// Automatic balancing unmaps every kind of guest memory, unless the process has a policy.
func TestNUMABalancing(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	l := New(t, Options{Hosts: []HostOptions{{Name: "a", CPU: AMD, CPUs: 2, Nodes: 2}}})
	s, a := newTrial(ctx, t, l), l.Host("a")
	probe, err := artifacts.Binary(ctx, "./tests/lab/numaprobe")
	s.must("the probe is built", err)
	s.must("the host is on", l.PowerOn(ctx))
	s.must("it has the probe", a.Put(ctx, "/bin/numaprobe", probe))
	_, err = a.Exec(ctx, "sh", "-ec", `mkdir /debug; mount -t debugfs none /debug
for f in delay period_min period_max; do echo 100 >/debug/sched/numa_balancing/scan_${f}_ms; done`)
	s.must("balancing scans often", err)
	for _, how := range []string{"default", "exempt", "placed default"} {
		out, err := a.Exec(ctx, "sh", "-c", "numaprobe "+how)
		s.must(fmt.Sprintf("%s: page faults: %q", how, out), err)
		untouched := 4
		if how == "default" {
			untouched = 0
		}
		if strings.Count(out, "\n") != 4 || strings.Count(out, " 0\n") != untouched {
			t.Errorf("%s: want %d of 4 mappings without faults", how, untouched)
		}
	}
	_, err = a.Exec(ctx, "numaprobe", "placed", "overflow")
	s.must("a process outgrows its node and is not killed", err)
	// Other checks may fail.
	if out, _ := a.Exec(ctx, "sh", "-c", "pollux qualify -o json --run-for 0; true"); !strings.Contains(out, "exempts guests from automatic balancing") {
		t.Errorf("qualify: %s", out)
	}
}

// Each node has CPUs for one guest. A restarted daemon knows which nodes are taken.
func TestNUMAPlacement(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := try(ctx, t, Options{Hosts: []HostOptions{{Name: "a", CPU: AMD, CPUs: 6, Nodes: 2}, {Name: "b", CPU: AMD}}})
	a := s.l.Host("a")
	// start returns the distinct affinities of the process's threads, and the policy of its guest memory.
	start := func(guest, hosts string) string {
		s.must(guest+" is created", s.c.Create(ctx, guest, "--kernel", "builtin:ledger", "--memory", "32M", "--cpus", "1", "--hosts", hosts,
			"--disk", "size=16M", "--net", "bridge=lan", "--cmdline", "quiet=1 ip="+LAN.Address(firstMachine-2).String()+"/24"))
		s.must("it is started", s.c.Start(ctx, guest))
		s.must("it is protected", s.c.WaitProtected(ctx, guest))
		out, err := a.Exec(ctx, "sh", "-c", `for p in /proc/[0-9]*; do
tr '\0' ' ' <$p/cmdline | grep -q "[d]ataplane --config .*/$0-" || continue
echo $(awk '/Cpus_allowed_list/ { print $2 }' $p/task/*/status | sort -u) $(sed -n 's/^[^ ]* \(.*\) file=.*guest-ram.*/\1/p' $p/numa_maps | sort -u)
done 2>/dev/null`, guest)
		s.must("its placement is "+out, err)
		return strings.TrimSpace(out)
	}
	first := start("first", "a,b")
	daemon := s.c.daemons["a"]
	daemon.Kill()
	_ = daemon.Wait(ctx)
	s.must("the daemon restarts", s.c.startDaemon(ctx, a))
	s.until(ctx, "it answers", time.Second, func() (bool, error) {
		_, err := s.c.statusOn(ctx, a)
		return err == nil, err
	})
	second := start("second", "b,a")
	if min(first, second) != "0-2 prefer (many):0" || max(first, second) != "3-5 prefer (many):1" {
		t.Errorf("two guests are not on a node each: %q, %q", first, second)
	}
	if got := start("third", "b,a"); got != "0-5 interleave:0-1" {
		t.Errorf("a guest that fits on no node: %q", got)
	}
	s.must("a guest stops", s.c.Stop(ctx, "first", true))
	// A process that copies its disks keeps the node, because a start would run the guest in it.
	_, err := s.c.Wait(ctx, "first", "has two copies and no process", func(g *console.Guest) bool {
		return g.Assignment.SecondDisk() != "" && len(g.Processes) == 0
	})
	s.must("its disks are copied", err)
	if got := start("fourth", "b,a"); got != first {
		t.Errorf("its node is not reused: %q", got)
	}
}
