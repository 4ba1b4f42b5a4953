package lab

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
)

// saving is a guest with a stock agent that writes to its file system every half second, and prints that.
const saving = `export PATH=/bin:/sbin
/sbin/mke2fs -q -F -t ext4 -E lazy_itable_init=1 /dev/vda
mkdir -p /mnt /run /var/run
mount -t ext4 /dev/vda /mnt || exit
for p in /sys/class/virtio-ports/*; do grep -qs guest_agent $p/name && port=/dev/${p##*/}; done
qemu-ga -m virtio-serial -p $port -t /run >/tmp/ga 2>&1 &
n=0; while true; do n=$((n+1)); echo $n >/mnt/n && sync && echo "saved $n"; usleep 500000; done
`

// A copy of a guest's disks begins with a freeze. The process that makes it may die before the thaw, alone or with the
// host: the guest continues.
func TestFreezeEndsWithItsOwner(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	agent, err := artifacts.Package(ctx, "qemu-guest-agent")
	if err != nil {
		t.Fatal(err)
	}
	mkfs, err := artifacts.Tool("mke2fs")
	if err != nil {
		t.Fatal(err)
	}
	binaries := map[string]string{"/sbin/qemu-ga": agent + "/usr/sbin/qemu-ga", "/sbin/mke2fs": mkfs}
	s := try(ctx, t, Options{Data: scripted(ctx, t, saving, binaries, "ext4", "crc32c_generic")})
	s.start(ctx, ofStock("--memory", "192M", "--disk", "size=64M")...)
	// A host that stood still for too long has lost the guest to the other.
	hosts := map[string]*Host{"a": s.l.Host("a"), "b": s.l.Host("b")}
	on := func() (primary, replica *Host) {
		t.Helper()
		g, err := s.c.Wait(ctx, "g", "is protected", protected)
		s.must("it is protected", err)
		return hosts[g.Primary], hosts[g.Replica]
	}
	saved := func() (n int) {
		for _, h := range hosts {
			if h.On() {
				consoleText, _ := s.c.Console(ctx, h, "g") // it may not have run there yet
				n += strings.Count(consoleText, "saved")
			}
		}
		return n
	}
	saves := func() {
		t.Helper()
		before := saved()
		s.until(ctx, "the guest saves", 200*time.Millisecond, func() (bool, error) { return saved() > before+2, nil })
	}
	saves()

	primary, _ := on()
	out, err := s.c.Pollux(ctx, primary, "guest", "agent", "g", "freeze", "--limit", "30s")
	if s.must("its file systems are frozen", err); strings.TrimSpace(out) != "1" {
		t.Fatalf("%s file systems are frozen", out)
	}
	saves()
	if out, err := s.c.Pollux(ctx, primary, "guest", "agent", "g", "thaw"); err == nil || !strings.Contains(out+err.Error(), "not consistent") {
		t.Errorf("the caller that made the copy gets %q, %v", out, err)
	}

	primary, replica := on()
	_, err = s.c.Pollux(ctx, primary, "guest", "agent", "g", "freeze", "--limit", "24h")
	s.must("they are frozen for a day", err)
	s.must("the plug is pulled", primary.PowerCut())
	s.must("the guest runs on "+replica.Name, s.c.WaitPrimary(ctx, "g", replica))
	saves()
}
