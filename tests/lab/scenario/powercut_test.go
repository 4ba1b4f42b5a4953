package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
)

// PostgreSQL keeps its connections and every acknowledged transaction through one power cut, in memory and on the surviving disk.
// This is the small form of TestPostgresOutlivesItsHosts that fits into CI.
func TestPostgresSurvivesAPowerCut(t *testing.T) {
	s := newStage(t, options{image: minimalPostgres, memory: 160})
	s.spent = true
	l := s.startLoad()
	l.more(20)
	s.pullPlug()
	l.more(20)
	l.end()
	ctx, cancel := context.WithTimeout(s.Context(), 2*waitTimeout)
	defer cancel()
	l.check(ctx)

	// Crash recovery sees only what has reached the mirrored disk.
	s.must("the guest is powered off", s.cluster.Stop(ctx, guestName, true))
	s.startGuest()
	l.check(ctx)
}

// buildMinimal is build for a guest that has BusyBox, and a disk with PostgreSQL and its database.
func (s *stage) buildMinimal() {
	s.Helper()
	const diskSize = "160M"
	ctx, dir, root := s.Context(), s.TempDir(), s.TempDir()
	initrd, disk := filepath.Join(dir, "initrd"), filepath.Join(dir, "disk")
	files, err := images.DisklessPostgres(ctx, artifacts.Shared(""), s.Logf)
	s.must("the server's files are built", err)
	s.must("they are copied", os.CopyFS(root, os.DirFS(filepath.Dir(files["/serve"]))))
	s.must("the database is unpacked", errors.Join(os.Remove(root+"/data.tar"), os.Mkdir(root+"/data", 0o700),
		tool(ctx, "tar", "-C", root+"/data", "--numeric-owner", "-xf", files["/data.tar"])))
	s.must("the disk is formatted", tool(ctx, "mke2fs", "-q", "-t", "ext4", "-b", "4096", "-d", root, disk, diskSize))
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	s.must("the kernel is downloaded", err)
	s.must("the initial RAM disk is written", artifacts.WriteGuestInit(kernel, initrd, `ifconfig lo 127.0.0.1 up
ifconfig eth0 up
udhcpc -q -t 60 -T 2 -i eth0 -s /dhcp
mkdir /disk && mount -t ext4 -o noatime /dev/vda /disk && ln -s /disk/* / && sh /serve
`, nil, "crc32c_generic", "ext4"))

	s.open(lab.Options{
		Hosts: []lab.HostOptions{{Name: "a", Data: map[string]string{"pollux/guests/" + guestName + "/disk0.raw": disk}}, {Name: "b"}},
		Data:  map[string]string{"images/vmlinuz": kernel.Image, "images/initrd": initrd},
	})
	s.must("the guest is created", s.cluster.Create(ctx, guestName, "--memory", fmt.Sprintf("%dM", s.options.memory), "--disk", "size="+diskSize, "--net", "bridge=lan",
		"--kernel", "/data/images/vmlinuz", "--initrd", "/data/images/initrd", "--cmdline", artifacts.GuestCmdline+artifacts.QuickBoot))
	b := s.lab.Host("b")
	s.must("host b is off while the guest boots", b.PowerOff(ctx))
	s.startGuest()
	_, err = s.query(ctx, "CREATE TABLE ledger (client int NOT NULL, seq bigint NOT NULL, PRIMARY KEY (client, seq))")
	s.must("the ledger is created", err)
	s.must("host b is on again", b.PowerOn(ctx))
	s.protected()
}
