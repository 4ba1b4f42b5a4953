package appliance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

const (
	// mediumDir is where the medium is mounted (packaging/appliance/medium/boot.sh), and mediumLabel is its file system
	// label.
	mediumDir   = "/run/medium/image"
	mediumLabel = "POLLUX_INSTALLER"
	// answersFile is read from a volume with answersLabel, or else from the medium.
	answersFile  = "answers.toml"
	answersLabel = "ANSWERS"
)

// device is a block device in lsblk's output.
type device struct {
	Name, Type, Model, Serial, WWN string
	FSType, PTType, Label          string
	Size                           int64
	SectorBytes                    int `json:"log-sec"`
	RO                             bool
	Mountpoint                     string
	Children                       []device
}

func devices(ctx context.Context) ([]device, error) {
	if _, err := command(ctx, "", installplan.Settle...); err != nil {
		return nil, err
	}
	out, err := command(ctx, "", "lsblk", "--json", "--bytes", "--output", "NAME,TYPE,MODEL,SERIAL,WWN,FSTYPE,PTTYPE,LABEL,SIZE,LOG-SEC,RO,MOUNTPOINT")
	if err != nil {
		return nil, err
	}
	return parseDevices(out)
}

func parseDevices(text []byte) ([]device, error) {
	var list struct{ BlockDevices []device }
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("read the list of disks: %w", err)
	}
	return list.BlockDevices, nil
}

// all returns the device and its descendants.
func (d device) all() []device {
	all := []device{d}
	for _, c := range d.Children {
		all = append(all, c.all()...)
	}
	return all
}

func (d device) hasAnswers() bool {
	return strings.EqualFold(d.Label, answersLabel) && slices.Contains([]string{"vfat", "exfat", "iso9660"}, d.FSType)
}

func disks(devices []device) (all []installplan.Disk) {
	for _, d := range devices {
		if d.Type != "disk" || d.Size == 0 { // size 0: an empty virtual drive of a BMC
			continue
		}
		disk := installplan.Disk{Name: d.Name, Model: strings.TrimSpace(d.Model), Serial: strings.TrimSpace(d.Serial), WWN: d.WWN, Bytes: d.Size, SectorBytes: d.SectorBytes}
		var holds []string
		for _, part := range d.all() {
			if part.FSType != "" {
				holds = append(holds, strings.TrimSpace(part.FSType+" "+part.Label))
			}
			switch {
			case disk.Taken != "":
			case part.Label == mediumLabel:
				disk.Taken = "contains the installer"
			case part.hasAnswers():
				disk.Taken = "contains the answer file"
			case part.Mountpoint != "":
				disk.Taken = "is in use"
			case strings.HasSuffix(part.FSType, "_raid_member") && part.FSType != "linux_raid_member":
				// Intel VROC and similar leave the mirroring to the OS. Installing would wipe the metadata, and mirror
				// nothing.
				disk.Taken = "is part of a firmware RAID, which is not supported: delete the array in the firmware setup and choose a mirror here, or use a hardware RAID controller"
			case part.RO:
				disk.Taken = "is read-only"
			}
		}
		if disk.Holds = strings.Join(holds, ", "); disk.Holds == "" && (d.PTType != "" || len(d.Children) > 0) {
			disk.Holds = "partitions"
		}
		all = append(all, disk)
	}
	return all
}

// findNICs returns the Ethernet NICs in a directory like /sys/class/net.
func findNICs(dir string) (all []installplan.NIC) {
	found, _ := filepath.Glob(filepath.Join(dir, "*", "device")) // the pattern is valid
	for _, device := range found {
		nicDir := filepath.Dir(device)
		text := func(name string) string {
			b, _ := os.ReadFile(filepath.Join(nicDir, name)) // reading carrier fails while the NIC is down
			return strings.TrimSpace(string(b))
		}
		const ethernet = "1"
		if _, err := os.Stat(filepath.Join(nicDir, "phy80211")); err == nil || text("type") != ethernet {
			continue
		}
		driver, _ := os.Readlink(filepath.Join(device, "driver")) // for display only
		all = append(all, installplan.NIC{Name: filepath.Base(nicDir), MAC: text("address"), Driver: filepath.Base(driver), Link: text("carrier") == "1"})
	}
	return all
}

// Server is the machine that has booted from the medium.
type Server struct{}

const netClassDir = "/sys/class/net"

// Prepare brings the NICs up, so that they negotiate their links while it verifies the medium's checksums.
func (Server) Prepare(ctx context.Context) error {
	if _, err := command(ctx, "", installplan.Settle...); err != nil {
		return err
	}
	for _, c := range findNICs(netClassDir) {
		_, _ = command(ctx, "", "ip", "link", "set", "dev", c.Name, "up") // on failure, it is shown without a link
	}
	if _, err := command(ctx, "", "env", "--chdir", mediumDir, "sha256sum", "--quiet", "--check", "SHA256SUMS"); err != nil {
		return fmt.Errorf("the installation image is damaged or unreadable: write or attach it again: %w", err)
	}
	return nil
}

// Probe discovers the disks, the NICs and the TPM.
func (Server) Probe(ctx context.Context) (installplan.Machine, error) {
	all, err := devices(ctx)
	if err != nil {
		return installplan.Machine{}, err
	}
	_, noTPM := os.Stat("/dev/tpmrm0") // a TPM 1.2 has no such device
	cmdline, err := os.ReadFile("/proc/cmdline")
	return installplan.Machine{Disks: disks(all), NICs: findNICs(netClassDir), TPM: noTPM == nil, Cmdline: string(cmdline)}, err
}

// Answers returns the answer file, or nil if there is none.
func (Server) Answers(ctx context.Context) ([]byte, error) {
	all, err := devices(ctx)
	if err != nil {
		return nil, err
	}
	var volumes []string
	for _, d := range all {
		// An image written to a USB stick appears twice: as the stick, and as its partition.
		if i := slices.IndexFunc(d.all(), device.hasAnswers); i >= 0 {
			volumes = append(volumes, "/dev/"+d.all()[i].Name)
		}
	}
	switch len(volumes) {
	case 0:
		b, err := readAnswers(mediumDir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return b, err
	case 1:
		const dir = "/run/answers"
		if _, err := command(ctx, "", "mount", "--mkdir", "--read-only", volumes[0], dir); err != nil {
			return nil, err
		}
		b, err := readAnswers(dir)
		_, busy := command(ctx, "", "umount", dir)
		return b, errors.Join(err, busy)
	}
	return nil, fmt.Errorf("%s all have the label %s: detach all but one", strings.Join(volumes, " and "), answersLabel)
}

func readAnswers(dir string) ([]byte, error) {
	text, err := textfile.ReadFile(filepath.Join(dir, answersFile), installplan.MaxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("read the answer file: %w", err)
	}
	return text, nil
}
