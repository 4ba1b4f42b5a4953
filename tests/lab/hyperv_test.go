package lab

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

// hyperVScript runs the probe, and repeatedly prints the kernel's clock source, and how often each CPU's synthetic
// timer has fired.
const hyperVScript = `ifconfig eth0 up
udhcpc -q -t 20 -T 2 -i eth0 -s /dhcp
/probe 10 &
while sleep 1; do
	echo "L2: $(cat /sys/devices/system/clocksource/clocksource0/current_clocksource) $(grep HVS: /proc/interrupts)"
done
`

var hyperVLine = regexp.MustCompile(`L2: (\S+) +HVS:([ 0-9]+)Hyper-V`)

// A stock kernel detects a machine that is made for Windows as Hyper-V, and uses all of it that Windows does, except
// for messages. The clocks and timers of all its CPUs continue through a switchover and a failover. With HOST=intel the
// hosts' time stamp counters have different rates, so one of them scales the guest's.
func TestStockKernelOnHyperV(t *testing.T) {
	for _, cpus := range []int{1, 2, 4} {
		t.Run(fmt.Sprintf("%d-cpu", cpus), func(t *testing.T) { onHyperV(t, cpus) })
	}
}

func onHyperV(t *testing.T, cpus int) {
	Need(t)
	ctx := stepTimeout(t)
	probe, err := artifacts.Binary(ctx, "./tests/lab/probe")
	if err != nil {
		t.Fatal(err)
	}
	slow, pause := !CPU("").quick(), 200*time.Millisecond
	s := try(ctx, t, Options{Hosts: []HostOptions{{Name: "a"}, {Name: "b", Slower: 20}}, Data: guestFiles(ctx, t, func(k *artifacts.Kernel, initrd string) error {
		return artifacts.WriteGuestInit(k, initrd, hyperVScript, map[string]string{"/probe": probe})
	})})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.must("the guest is created", s.c.Create(ctx, "g", ofStock("--os", "windows", "--memory", "128M", "--cpus", fmt.Sprint(cpus), "--disk", "size=64M", "--net", "bridge=lan")...))
	if slow { // such a host has no time to mirror a kernel that starts, or clients that ask often
		s.ratesDiffer(ctx, a)
		pause = time.Second
		s.must("b is off", b.PowerCut())
	}
	s.must("it is started", s.c.Start(ctx, "g"))
	s.connect(ctx, pause)
	if slow {
		s.must("b is on", b.PowerOn(ctx))
	}

	fired := make([]int, cpus)
	keepsTime := func(on *Host) {
		t.Helper()
		s.must("it runs on "+on.Name, s.c.WaitPrimary(ctx, "g", on))
		for range 2 { // the first line may be from before the move
			s.until(ctx, "the timers of all CPUs fire", time.Second, func() (bool, error) {
				consoleText, err := s.c.Console(ctx, on, "g")
				lines := hyperVLine.FindAllStringSubmatch(consoleText, -1)
				if len(lines) == 0 {
					return false, fmt.Errorf("%w: %s", err, end(consoleText, 500))
				}
				last := lines[len(lines)-1]
				now := make([]int, cpus)
				for cpu, count := range strings.Fields(last[2]) {
					now[cpu], _ = strconv.Atoi(count)
				}
				for cpu := range now {
					if now[cpu] <= fired[cpu] || last[1] != "hyperv_clocksource_tsc_page" {
						return false, fmt.Errorf("%q, and before that %d", last[0], fired)
					}
				}
				fired = now
				return true, nil
			})
		}
		s.must("no clock has gone back, on the same connection", s.probe.More(ctx, 10))
	}
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	keepsTime(a)
	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	keepsTime(b)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.must("the plug of b is pulled", b.PowerCut())
	keepsTime(a)
	_, r := s.probe.Sample()
	t.Logf("timers %d, report %+v", fired, r)
}

var counterRate = regexp.MustCompile(`"tsc_khz": (\d+)`)

// ratesDiffer checks that KVM takes the rates of the hosts' time stamp counters for different ones.
func (s *trial) ratesDiffer(ctx context.Context, h *Host) {
	s.Helper()
	out, err := s.c.Pollux(ctx, h, "cpu", "-o", "json")
	s.must("the hosts have reported their CPUs", err)
	var rates []int
	for _, m := range counterRate.FindAllStringSubmatch(out, -1) {
		khz, _ := strconv.Atoi(m[1])
		rates = append(rates, khz)
	}
	if s.Logf("their counters have %d kHz", rates); len(rates) < 2 || cpu.SameRate(slices.Min(rates), slices.Max(rates)) {
		s.Fatal("no host has to scale the guest's counter")
	}
}
