package lab

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// deviceWatcher tells again and again which disks and network cards the guest has beside the first ones. It writes a word to a disk that has none,
// reads it past the cache, and asks for an address on each card.
const deviceWatcher = `while :; do
	has=
	for d in /sys/block/vd[b-z]; do
		[ -e $d ] || continue
		dev=/dev/${d##*/}
		word() { dd if=$dev bs=512 count=1 iflag=direct 2>/dev/null | head -c 4; }
		if [ "$(word)" != kept ]; then printf kept | dd of=$dev conv=fsync 2>/dev/null && echo "guest: writes $dev"; fi
		has="$has ${d##*/}=$(cat $d/serial),$(cat $d/size),$(word)"
	done
	for n in /sys/class/net/eth[1-9]; do
		[ -e $n ] || continue
		ifconfig ${n##*/} up
		udhcpc -n -q -t 3 -T 2 -i ${n##*/} -s /bin/true >/dev/null 2>&1 && has="$has ${n##*/}=answered" || has="$has ${n##*/}=silent"
	done
	dmesg -c -r | grep -E '^<[0-3]>|WARNING: CPU|ACPI.*(Error|Warning)' | sed 's/^/guest: complains: /'
	echo "devices:$has;"
	sleep 2
done
`

// A stock kernel sees a disk and a network card come and go while it is protected, and keeps them over a takeover.
func TestStockKernelTakesHotPlug(t *testing.T) {
	Need(t)
	ctx, cancel := context.WithTimeout(t.Context(), Processor("").Long(20*time.Minute))
	defer cancel()
	s := try(ctx, t, Options{Data: scripted(ctx, t, deviceWatcher, nil)})
	a, b := s.l.Host("a"), s.l.Host("b")
	console := func(h *Host) string {
		said, _ := h.Exec(ctx, "cat", "/data/pollux/guests/g/console.log") // it is asked again
		return said
	}
	has := func(h *Host, devices string) {
		t.Helper()
		before := len(console(h))
		s.until(ctx, fmt.Sprintf("on %s the guest has %q", h.Name, devices), time.Second, func() (bool, error) {
			said := console(h)
			return strings.Contains(said[min(before, len(said)):], "devices:"+devices+";"), fmt.Errorf("it says %s", end(said, 600))
		})
	}
	set := func(h *Host, words ...string) {
		t.Helper()
		said, err := s.c.Pollux(ctx, h, append([]string{"guest", "set", "g"}, words...)...)
		s.must(fmt.Sprintf("%s: %s", words, said), err)
	}
	const disk, card = " vdb=pollux-1,32768,kept", " eth1=answered"

	s.start(ctx, ofStock("--memory", "128M", "--cpus", "1", "--disk", "size=16M", "--net", "bridge=lan")...)
	has(a, "")
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	// The process that has not booted the guest has to find out by itself that it listens.
	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	s.must("it runs on b", s.c.WaitPrimary(ctx, "g", b))
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	set(b, "--add-disk", "size=16M", "--add-net", "bridge=lan")
	has(b, disk+card)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	said := console(b)

	s.must("the plug of b is pulled", b.PowerCut())
	s.must("the guest runs on a", s.c.WaitPrimary(ctx, "g", a))
	has(a, disk+card)
	s.must("b is on again", b.PowerOn(ctx))
	s.must("the guest is protected again", s.c.WaitProtected(ctx, "g"))
	set(a, "--remove-disk", "1", "--remove-net", "1")
	has(a, "")
	s.must("it is switched over", s.c.Switchover(ctx, "g"))
	has(b, "")
	g, err := s.c.Status(ctx, "g")
	if s.must("it has a status", err); len(g.Spec.Disks) != 1 || len(g.Spec.Nets) != 1 || !g.Assignment.Waiting.IsZero() {
		t.Errorf("after the removal: %+v", g.Assignment)
	}
	if there := console(a); strings.Contains(there, "guest: writes") || strings.Contains(there+said, "guest: complains") {
		t.Errorf("the guest has lost what it wrote to the disk, or complains.\nOn a:\n%s\nOn b:\n%s", there, said)
	}
}
