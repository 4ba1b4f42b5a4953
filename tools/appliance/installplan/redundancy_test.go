package installplan

import (
	"slices"
	"strings"
	"testing"
)

func TestMirror(t *testing.T) {
	p, files := planned(t, with("disk = 'S5XNNA0T123456'", "mirror_disk = '0x6001'"))
	tables := map[string]string{}
	for _, s := range p.Steps {
		if slices.Contains(s.Command, "sfdisk") {
			tables[s.Command[len(s.Command)-1]] = s.Input
		}
	}
	// The smaller disk has 457,763 MiB.
	if len(tables) != 3 || tables["/dev/sda"] != tables["/dev/nvme0n1"] || !strings.Contains(tables["/dev/sda"], "size=457123MiB, type=raid") {
		t.Errorf("%q", tables)
	}
	if strings.Contains(files["/etc/fstab"], "/boot/efi") || !strings.Contains(files[bootHook.Path], "pollux-mirror update-boot") {
		t.Errorf("updates would reach only one EFI partition: %q", files)
	}
	for line, want := range map[string]bool{"nvme0n1 sda": true, "nvme0n1, sda": true, "nvme0n1": false, "nvme0n1 sdb": false, "": false} {
		if p.ConfirmedBy(line) != want {
			t.Errorf("%q confirms: %t", line, !want)
		}
	}
}

func TestMirrorNeedsTwoMatchingDisks(t *testing.T) {
	first := Disk{Name: "sda", Serial: "A", WWN: "0x1", Bytes: 480e9, SectorBytes: 512}
	for want, second := range map[string]Disk{
		"two paths":        {Name: "sdb", Serial: "A", WWN: "0x1", Bytes: 480e9, SectorBytes: 512},
		"same sector size": {Name: "sdb", Serial: "B", WWN: "0x2", Bytes: 480e9, SectorBytes: 4096},
	} {
		if err := checkMirrorDisk("sdb", Answers{Target: "sda"}, Machine{Disks: []Disk{first, second}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
