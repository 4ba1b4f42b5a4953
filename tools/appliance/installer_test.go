package appliance

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

// bench is a machine that notes what is done to it.
type bench struct {
	file     string
	damaged  error
	swapAt   int    // from this scan on, another disk has the name sda
	failing  string // a command that fails
	scans    int
	done     []installplan.Step
	released bool
}

func (b *bench) Prepare(context.Context) error { return b.damaged }
func (b *bench) Release(context.Context)       { b.released = true }

func (b *bench) Probe(context.Context) (installplan.Machine, error) {
	m := installplan.Machine{
		TPM:   true,
		Disks: []installplan.Disk{{Name: "sda", Serial: "ONE", Bytes: 480e9, Holds: "ntfs \x1b[2Jrecords"}, {Name: "sdb", Serial: "TWO", Bytes: 480e9}},
		NICs:  []installplan.NIC{{Name: "eno1", MAC: "02:00:00:00:00:01"}, {Name: "eno2", MAC: "02:00:00:00:00:02", Link: true}},
	}
	if b.scans++; b.swapAt > 0 && b.scans >= b.swapAt {
		m.Disks[0].Serial = "THREE"
	}
	return m, nil
}

func (b *bench) Answers(context.Context) ([]byte, error) {
	if b.file == "" {
		return nil, nil
	}
	return []byte(b.file), nil
}

func (b *bench) Do(_ context.Context, s installplan.Step) error {
	if slices.Contains(s.Command, b.failing) {
		return errors.New("input/output error")
	}
	b.done = append(b.done, s)
	return nil
}

func (b *bench) run(t *testing.T, typed string) (shown string, err error) {
	var out strings.Builder
	in := &Installer{Hardware: b, In: bufio.NewReader(strings.NewReader(typed)), Out: &out}
	in.Secret = func() (string, error) {
		line, err := in.In.ReadString('\n')
		return strings.TrimSuffix(line, "\n"), err
	}
	err = in.Run(t.Context())
	return out.String(), err
}

func (b *bench) wrote(path string) string {
	for _, s := range b.done {
		if s.File != nil && s.File.Path == path {
			return s.File.Text
		}
	}
	return ""
}

const (
	password  = "a dozen letters\n"
	aWitness  = "witness\nw\nsda\n\n\ndhcp\n10.0.0.2\n\n\n\n\n\n" + password + password
	aMirror   = "witness\nw\nsdb\nsda\neno1 eno2\ndhcp\n\n\n\n\n\n\n\n" + password + password
	fileOfOne = "role = 'witness'\nname = 'w'\ndisk = 'ONE'\nerase = true\ncard = 'eno1'\naddress = 'dhcp'\npassword_hash = '$6$salt$" + hash + "'\n"
	hash      = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"
)

func TestNothingIsWrittenUnconfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		bench
		typed, want string
	}{
		"Enter, again and again": {typed: "\nw\n" + strings.Repeat("\n", 50), want: "a value is required"},
		"Enter to confirm":       {typed: aWitness + "\n", want: "All data on sda (480 GB ONE) will be erased. It contains ntfs"},
		"yes to confirm":         {typed: aWitness + "yes\n"},
		"another disk's name":    {typed: aWitness + "sdb\n"},
		"one disk of a mirror":   {typed: aMirror + "sdb\n", want: "All data on sda (480 GB ONE) will be erased"},
		"the mirror was swapped": {bench{swapAt: 2}, aMirror + "sdb sda\n", "sda has changed since it was"},
		"a disk was swapped":     {bench{swapAt: 2}, aWitness + "sda\n", "has changed since it was"},
		"a file does not erase":  {bench{file: strings.Replace(fileOfOne, "true", "false", 1)}, "", "no disk was modified"},
		"a file of another":      {bench{file: strings.Replace(fileOfOne, "ONE", "NINE", 1)}, "", "disk \"NINE\" not found"},
		"a damaged medium":       {bench: bench{file: fileOfOne, damaged: errors.New("damaged")}},
	} {
		shown, err := c.run(t, c.typed)
		if err == nil || len(c.done) > 0 || !strings.Contains(shown, c.want) || strings.Contains(shown, "\x1b") {
			t.Errorf("%s: %v, %d steps\n%s", name, err, len(c.done), shown)
		}
	}
}

// Wrong answers are asked for again. Who goes back keeps what he does not change.
func TestUserCorrectsAnAnswer(t *testing.T) {
	b := &bench{}
	again := "\nW!\n\nsdb\n\n\n\nnone\n\n\n\n\n\nshort\n" + password + "not the same at all\n" + password + password
	shown, err := b.run(t, aWitness+"no\n"+again+"sdb\n\n")
	if err != nil || strings.Contains(shown, "dozen") {
		t.Fatalf("%v\n%s", err, shown)
	}
	network := b.wrote("/etc/systemd/network/10-main.network")
	if !slices.Contains(b.done[0].Command, "/dev/sdb") || b.wrote("/etc/hostname") != "w\n" || !strings.Contains(network, ":02\n") || strings.Contains(network, "DNS") {
		t.Errorf("%v\n%s\n%s", b.done[0], network, shown)
	}
	if !slices.ContainsFunc(b.done, func(s installplan.Step) bool { return s.Input == "root:"+password }) {
		t.Error("root has no password")
	}
}

func TestAFileNeedsNoUser(t *testing.T) {
	one, two := &bench{file: fileOfOne}, &bench{file: fileOfOne}
	for _, b := range []*bench{one, two} {
		if shown, err := b.run(t, ""); err != nil || strings.Contains(shown, hash) {
			t.Fatalf("%v\n%s", err, shown)
		}
	}
	for _, path := range []string{"/etc/machine-id", "/etc/fstab"} {
		if one.wrote(path) == two.wrote(path) {
			t.Errorf("two machines share %s", path)
		}
	}
}

// The medium would start it from then on, in place of the installer.
func TestAFailedInstallationIsNotTakenForOne(t *testing.T) {
	b := &bench{file: fileOfOne, failing: "update-grub"}
	shown, err := b.run(t, "")
	if err != io.EOF || !b.released || b.wrote("/etc/pollux/appliance") != "" || !strings.Contains(shown, "Installing the boot loader on sda: input/output error") {
		t.Errorf("%v\n%s", err, shown)
	}
}

func TestDisksAreReported(t *testing.T) {
	all, err := parseDevices([]byte(`{"blockdevices": [
		{"name": "loop0", "type": "loop", "size": 9, "fstype": "squashfs", "mountpoint": "/run/medium/debian"},
		{"name": "sr0", "type": "rom", "size": 9},
		{"name": "sda", "type": "disk", "size": 9, "model": "PERC H730 ", "serial": "S", "wwn": "0x1", "pttype": "gpt", "ro": false, "children": [
			{"name": "sda1", "fstype": "vfat", "label": null}, {"name": "sda2", "fstype": "ext4", "label": "ANSWERS"}]},
		{"name": "sdb", "type": "disk", "size": 9, "children": [{"name": "sdb1", "fstype": "iso9660", "label": "POLLUX_INSTALLER"}]},
		{"name": "sdc", "type": "disk", "size": 9, "children": [{"name": "sdc1", "fstype": "vfat", "label": "Answers"}]},
		{"name": "sdd", "type": "disk", "size": 9, "children": [{"name": "sdd1", "children": [{"name": "dm-0", "mountpoint": "/mnt"}]}]},
		{"name": "sde", "type": "disk", "size": 9, "ro": true},
		{"name": "sdf", "type": "disk", "size": 0},
		{"name": "sdg", "type": "disk", "size": 9, "pttype": "dos"}]}`))
	want := []installplan.Disk{
		{Name: "sda", Bytes: 9, Model: "PERC H730", Serial: "S", WWN: "0x1", Holds: "vfat, ext4 ANSWERS"},
		{Name: "sdb", Bytes: 9, Holds: "iso9660 POLLUX_INSTALLER", Taken: "contains the installer"},
		{Name: "sdc", Bytes: 9, Holds: "vfat Answers", Taken: "contains the answer file"},
		{Name: "sdd", Bytes: 9, Holds: "partitions", Taken: "is in use"},
		{Name: "sde", Bytes: 9, Taken: "is read-only"},
		{Name: "sdg", Bytes: 9, Holds: "partitions"},
	}
	if got := disks(all); err != nil || !slices.Equal(got, want) {
		t.Errorf("%+v %v", got, err)
	}
}

func TestOnlyEthernetNICsAreOffered(t *testing.T) {
	dir := t.TempDir()
	for path, text := range map[string]string{
		"eno1/device/x": "", "eno1/type": "1\n", "eno1/address": "02:00:00:00:00:01\n", "eno1/carrier": "1\n",
		"ib0/device/x": "", "ib0/type": "32\n", "wlan0/device/x": "", "wlan0/type": "1\n", "wlan0/phy80211/x": "", "br0/type": "1\n",
	} {
		if err := write(dir, installplan.File{Path: path, Text: text}); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../drivers/igb", filepath.Join(dir, "eno1/device/driver")); err != nil {
		t.Fatal(err)
	}
	if got := findNICs(dir); !slices.Equal(got, []installplan.NIC{{Name: "eno1", MAC: "02:00:00:00:00:01", Driver: "igb", Link: true}}) {
		t.Errorf("%+v", got)
	}
}

func TestAStepHasASecondWay(t *testing.T) {
	fails := []string{"sh", "-c", "cat >&2; exit 1"}
	if err := (Server{}).Do(t.Context(), installplan.Step{Command: fails, Input: "no space left"}); err == nil || !strings.Contains(err.Error(), "no space left") {
		t.Errorf("%v", err)
	}
	if err := (Server{}).Do(t.Context(), installplan.Step{Command: fails, Else: []string{"true"}}); err != nil {
		t.Error(err)
	}
}
