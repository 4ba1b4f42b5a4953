package lab

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/demo"
)

const probeOnSATA = `until [ -b /dev/sda ]; do sleep 0.2; done
ln -s sda /dev/vda
ifconfig eth0 up
udhcpc -q -t 60 -T 2 -i eth0 -s /dhcp
probe 10 &
until [ -b /dev/sdb ] && [ -e /sys/class/net/eth1 ]; do sleep 1; done
echo "plugged: $(cat /sys/block/sdb/size) $(cat /sys/class/net/eth1/address);"
wait
`

// A guest on a SATA disk and an e1000 NIC gets one more of each, and loses its host while both copies run.
func TestSATAAndE1000InLockstep(t *testing.T) {
	Need(t)
	ctx, initrd := stepTimeout(t), filepath.Join(t.TempDir(), "guest.cpio")
	kernel, err := artifacts.Fetch(ctx, artifacts.Ordinary)
	if err != nil {
		t.Fatal(err)
	}
	probe, err := artifacts.Binary(ctx, "./tests/lab/probe")
	if err = errors.Join(err, artifacts.WriteGuestInit(kernel, initrd, probeOnSATA, map[string]string{"/bin/probe": probe}, "sd_mod", "ahci", "e1000e")); err != nil {
		t.Fatal(err)
	}
	s := try(ctx, t, Options{Data: map[string]string{"vmlinuz": kernel.Image, "guest.cpio": initrd}})
	a, b := s.l.Host("a"), s.l.Host("b")
	s.start(ctx, ofStock("--mode", "mirror", "--memory", "160M", "--disk", "64M,bus=sata", "--net", "lan,model=e1000")...)
	s.connect(ctx, 200*time.Millisecond)
	_, err = s.c.Pollux(ctx, a, "guest", "set", "g", "--add-disk", "8M,bus=sata", "--add-net", "lan,model=e1000,mac=02:00:00:00:00:77")
	s.must("devices are added", err)
	s.until(ctx, "the guest has them", time.Second, func() (bool, error) {
		consoleText, err := s.c.Console(ctx, a, "g")
		return strings.Contains(consoleText, "plugged: 16384 02:00:00:00:00:77;"), err
	})
	_, err = s.c.Pollux(ctx, a, "guest", "mode", "g", "always-lockstep")
	s.must("its mode is changed", err)
	_, err = s.c.Wait(ctx, "g", "is in lockstep", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.Processes, func(p console.Process) bool { return demo.InLockstep(p.Status) })
	})
	s.must("it is in lockstep", err)
	s.must("it talks", s.probe.More(ctx, 20))
	s.must("the plug of a is pulled", a.PowerCut())
	s.must("the guest runs on b", s.c.WaitPrimary(ctx, "g", b))
	s.must("it talks on the same connection", s.probe.More(ctx, 20))
	_, before := s.probe.Sample()
	for now := before; now.Blocks == before.Blocks; _, now = s.probe.Sample() {
		s.must("it goes on checking its disk", s.probe.More(ctx, 5))
	}
}
