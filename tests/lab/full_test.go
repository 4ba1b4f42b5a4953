package lab

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// writer fills its disk with files, each durable before it is reported. It repeatedly checks that all are as they were
// written. It pauses between files: on a slow emulated host it would otherwise dirty memory faster than a sync can send
// it.
const writer = `export PATH=/bin:/sbin
mkdir -p /tmp /mnt; mkfs.ext4 -q -F -E lazy_itable_init=1 /dev/vda && mount -t ext4 -o errors=remount-ro /dev/vda /mnt
n=0; failed=0; lost=0
while true; do
	n=$((n+1)); dd if=/dev/urandom of=/tmp/new bs=64k count=4 2>/dev/null
	if dd if=/tmp/new of=/mnt/$n bs=256k conv=fsync 2>/dev/null; then echo "$(md5sum </tmp/new | cut -c1-32)  /mnt/$n" >>/tmp/sums; else failed=$((failed+1)); sleep 1; fi
	if [ $((n%5)) = 0 ]; then echo 3 >/proc/sys/vm/drop_caches; md5sum -c /tmp/sums >/dev/null 2>&1 || lost=$((lost+1)); fi
	echo "file $n, failed $failed, lost $lost, $(grep -o '/mnt ext4 r.' /proc/mounts)"
	sleep 2
done
`

var wrote = regexp.MustCompile(`file (\d+), failed (\d+), lost (\d+), /mnt ext4 (r.)\r?\n`)

// Two equal hosts run out of disk space at the same time, and have some again a while later. The guest waits and
// continues.
func TestHostsRunOutOfDiskSpace(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := try(ctx, t, Options{DiskMiB: 1024, Data: scripted(ctx, t, writer, map[string]string{"/sbin/mkfs.ext4": "/usr/sbin/mkfs.ext4"}, "ext4", "crc32c_generic")})
	s.start(ctx, ofStock("--memory", "192M", "--cpus", "1", "--disk", "size=600M", "--net", "bridge=lan")...)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))

	// last returns what the guest has printed last, on whichever host it ran: files written, and the state of its disk.
	last := func() (n int, state string) {
		for _, h := range s.l.Hosts() {
			consoleText, _ := h.Exec(ctx, "sh", "-c", "tail -c 4000 /data/pollux/guests/g/console.log")
			for _, m := range wrote.FindAllStringSubmatch(consoleText, -1) {
				if k, _ := strconv.Atoi(m[1]); k > n {
					n, state = k, fmt.Sprintf("failed %s, lost %s, %s", m[2], m[3], m[4])
				}
			}
		}
		return n, state
	}
	s.until(ctx, "the guest writes", time.Second, func() (bool, error) { n, _ := last(); return n > 2, nil })
	for _, h := range s.l.Hosts() {
		_, err := h.Exec(ctx, "sh", "-c", `fallocate -l $(($(df -m /data | tail -1 | awk '{print $4}')-3))M /data/other`)
		s.must(h.Name+" is full", err)
	}
	// Every member reports that the guest waits, and why.
	waits := func(s *console.ClusterStatus) bool {
		alarmed := false
		for _, a := range s.Alarms {
			alarmed = alarmed || strings.Contains(a, "guest g: ") && strings.Contains(a, "disk space")
		}
		return alarmed && len(s.Guests) == 1 && strings.Contains(s.Guests[0].Detail, "waiting for disk space")
	}
	for _, h := range s.l.Hosts() {
		s.until(ctx, h.Name+" reports that the guest waits for space", time.Second, func() (bool, error) {
			consoleText, err := s.c.statusOn(ctx, h)
			return err == nil && waits(consoleText), nil
		})
	}
	s.until(ctx, "the witness reports it, too", time.Second, func() (bool, error) {
		consoleText, err := s.c.ClusterStatus(ctx)
		return err == nil && waits(consoleText), err
	})
	before, err := s.c.Status(ctx, "g")
	s.must("it is known where it runs", err)
	for range 20 { // long enough for a guest that is moved to and fro to show it
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			t.Fatal(ctx.Err())
		}
		now, err := s.c.Status(ctx, "g")
		if err != nil {
			t.Fatal(err)
		}
		if now.Primary != before.Primary || now.Mode == raftstate.Stopped {
			t.Fatalf("the guest was on %s, and is on %s, while both hosts are full (%s)", before.Primary, now.Primary, now.State)
		}
	}

	for _, h := range s.l.Hosts() {
		_, err := h.Exec(ctx, "rm", "/data/other")
		s.must(h.Name+" has space", err)
	}
	spaceFreedAt := time.Now()
	full, _ := last()
	s.until(ctx, "the guest writes again", time.Second, func() (bool, error) { n, _ := last(); return n > full, nil })
	t.Logf("the guest went on within %v, after %d files", time.Since(spaceFreedAt).Round(time.Second), full)
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))
	s.until(ctx, "the guest has checked its files again", time.Second, func() (bool, error) { n, _ := last(); return n >= full+6, nil })
	if n, state := last(); state != "failed 0, lost 0, rw" {
		t.Errorf("after %d files: %s", n, state)
	}
}
