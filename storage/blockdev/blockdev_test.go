package blockdev

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/loopdev"
)

// kernel makes a device's directory as the kernel has them in /sys.
func kernel(t *testing.T, name string, attributes map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	for file, text := range attributes {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestWhatADeviceIsKnownBy(t *testing.T) {
	link := func(to string) string {
		path := filepath.Join(t.TempDir(), "disk0.raw")
		if err := os.Symlink(to, path); err != nil {
			t.Fatal(err)
		}
		return path
	}
	disk := map[string]string{"size": "2048", "device/wwid": "t10.ATA     SomeDrive   S1 ", "sda2/size": "1024", "sda2/partition": "2", "sda2/start": "4096"}
	for name, tc := range map[string]struct{ path, dir, id string }{
		"logical volume":      {"/dev/vg/ehr", kernel(t, "dm-3", map[string]string{"size": "8", "dm/uuid": "LVM-abc", "dm/name": "vg-ehr"}), "dm LVM-abc"},
		"drive":               {"/dev/sda", kernel(t, "sda", disk), "wwid t10.ATA SomeDrive S1"},
		"partition":           {"/dev/sda2", filepath.Join(kernel(t, "sda", disk), "sda2"), "wwid t10.ATA SomeDrive S1 from sector 4096"},
		"NVMe":                {"/dev/nvme0n1", kernel(t, "nvme0n1", map[string]string{"size": "8", "wwid": "eui.01"}), "wwid eui.01"},
		"virtio":              {"/dev/vdb", kernel(t, "vdb", map[string]string{"size": "8", "serial": "disk-7"}), "serial disk-7"},
		"ZFS volume":          {link("/dev/zvol/tank/ehr"), kernel(t, "zd16", map[string]string{"size": "8"}), "name /dev/zvol/tank/ehr"},
		"nameless":            {link("/dev/zd16"), kernel(t, "zd16", map[string]string{"size": "8"}), ""},
		"nameless partition":  {"/dev/vdb1", filepath.Join(kernel(t, "vdb", map[string]string{"vdb1/size": "8", "vdb1/partition": "1", "vdb1/start": "64"}), "vdb1"), ""},
		"a name outside /dev": {link("/srv/node"), kernel(t, "zd16", map[string]string{"size": "8"}), ""},
	} {
		d, err := describe(tc.path, tc.dir)
		if err != nil || d.ID != tc.id {
			t.Errorf("%s: %+v, %v, want %q", name, d, err, tc.id)
			continue
		}
		if err := d.CheckFits(8*sectorBytes, false); (err == nil) != (tc.id != "") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A newer kernel reports more about a device. A copy that was made under an older one is still found.
func TestTheSameDeviceUnderANewerKernel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk0.raw")
	if err := os.Symlink("/dev/md/ehr", path); err != nil {
		t.Fatal(err)
	}
	old, err := describe(path, kernel(t, "md127", map[string]string{"size": "8"}))
	if err != nil {
		t.Fatal(err)
	}
	now, err := describe(path, kernel(t, "md127", map[string]string{"size": "8", "md/uuid": "1-2"}))
	if err != nil || now.ID == old.ID {
		t.Fatalf("%+v, %v", now, err)
	}
	if err := CheckSame(path, old.ID, now); err != nil {
		t.Error(err)
	}
	if err := CheckSame(path, "md 1-3", now); err == nil || !strings.Contains(err.Error(), "(md 1-3)") {
		t.Errorf("another array: %v", err)
	}
}

// Two hosts that see one volume of a storage network know it by the same. Volumes that only have the same number in a copied system do not.
func TestWhatAllHostsKnowADeviceBy(t *testing.T) {
	volume := func(number string) *Device {
		drive := kernel(t, "sdb", map[string]string{"device/wwid": number, "sdb1/partition": "1", "sdb1/start": "64"})
		d := &Device{dir: kernel(t, "dm-3", map[string]string{"dm/uuid": "LVM-abc"})}
		if err := errors.Join(os.Mkdir(filepath.Join(d.dir, "slaves"), 0o700), os.Symlink(filepath.Join(drive, "sdb1"), filepath.Join(d.dir, "slaves", "sdb1"))); err != nil {
			t.Fatal(err)
		}
		return d
	}
	shared, copied := volume("naa.600").GlobalID(), volume("naa.601").GlobalID()
	if shared != "dm LVM-abc on wwid naa.600" || copied == shared {
		t.Errorf("%q, %q", shared, copied)
	}
	if got := volume("t10.ATA QEMU HARDDISK QM00001").GlobalID(); got != "" {
		t.Errorf("a number that many drives have: %q", got)
	}
}

func TestWhoUsesADevice(t *testing.T) {
	d := Device{dir: kernel(t, "sda", map[string]string{
		"dev": "8:0", "holders/dm-1/dm/uuid": "mpath-3600", "holders/dm-1/dm/name": "mpatha",
		"sda1/partition": "1", "sda1/dev": "8:1", "sda1/holders/dm-0/dm/uuid": "LVM-x", "sda1/holders/dm-0/dm/name": "vg-root",
		"sda2/partition": "2", "sda2/dev": "8:2", "sda2/holders/md0/md/level": "raid1",
		"sda3/partition": "3", "sda3/dev": "8:3",
	})}
	want := "it is a path to the multipath device /dev/mapper/mpatha; its partition sda1 is in use: it belongs to the volume group of the logical volume vg-root; " +
		"its partition sda2 is in use: it belongs to the array md0"
	if got := d.Users(); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	part := Device{dir: filepath.Join(d.dir, "sda3")}
	if got := part.Users(); got != "its drive sda is in use: it is a path to the multipath device /dev/mapper/mpatha" {
		t.Errorf("a partition: %s", got)
	}
	table := filepath.Join(t.TempDir(), "mountinfo")
	text := "36 35 8:0 / /srv/with\\040blank rw shared:1 - ext4 /dev/other rw\n37 35 0:50 / /data rw - btrfs /dev/pollux-is-not-there rw\n38 35 8:16 / /else rw - xfs /dev/sdb rw\n"
	if err := os.WriteFile(table, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := d.mounts(table); len(got) != 1 || got[0] != "it is mounted on /srv/with blank" {
		t.Errorf("mounts: %q", got)
	}
}

// The kernel's counters show whether a device has been written to.
func TestCount(t *testing.T) {
	path := loopdev.New(t, 1<<20, 512)
	d, err := Find(path)
	if err != nil || d == nil || d.Size != 1<<20 || d.ID == "" {
		t.Fatalf("%+v, %v", d, err)
	}
	c := d.WriteCounter()
	defer c.Close()
	before := c.Text()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.ReadAt(make([]byte, 4096), 0); err != nil {
		t.Fatal(err)
	}
	if got := c.Text(); before == "" || got != before {
		t.Errorf("%q after a read, %q before", got, before)
	}
	if _, err := f.WriteAt([]byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	if got := c.Text(); got == before {
		t.Errorf("%q also after a write", got)
	}
}
