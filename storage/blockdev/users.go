package blockdev

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Users describes what uses the device, its partitions, or the drive that it is a partition of. It returns "" if the
// kernel shows no user. Processes that have it open are not detected.
func (d *Device) Users() string {
	users := d.users()
	parts, _ := filepath.Glob(filepath.Join(d.dir, "*", "partition"))
	for _, p := range parts {
		part := Device{dir: filepath.Dir(p)}
		for _, of := range part.users() {
			users = append(users, fmt.Sprintf("its partition %s is in use: %s", filepath.Base(part.dir), of))
		}
	}
	if d.attribute("partition") != "" {
		drive := Device{dir: filepath.Dir(d.dir)}
		for _, of := range drive.users() {
			users = append(users, fmt.Sprintf("its drive %s is in use: %s", filepath.Base(drive.dir), of))
		}
	}
	return strings.Join(slices.Compact(users), "; ")
}

// users describes what uses this device itself.
func (d *Device) users() []string {
	return slices.Concat(d.mounts("/proc/self/mountinfo"), d.swap("/proc/swaps"), holders(d.dir))
}

// holders describes the devices that are built on the one in dir.
func holders(dir string) (all []string) {
	names, _ := os.ReadDir(filepath.Join(dir, "holders"))
	for _, h := range names {
		all = append(all, holder(filepath.Join(dir, "holders", h.Name()), h.Name()))
	}
	return all
}

// holder describes a device that is built on this one.
func holder(dir, name string) string {
	known := attribute(dir, "dm/name")
	switch uuid := attribute(dir, "dm/uuid"); {
	case strings.HasPrefix(uuid, "LVM-"):
		return "it belongs to the volume group of the logical volume " + known
	case strings.HasPrefix(uuid, "mpath-"):
		return "it is a path to the multipath device /dev/mapper/" + known
	case known != "":
		return "it is a part of /dev/mapper/" + known
	case attribute(dir, "md/level") != "":
		return "it belongs to the array " + name
	}
	return "it is a part of " + name
}

// mounts describes where the device is mounted.
func (d *Device) mounts(table string) (at []string) {
	f, err := os.Open(table)
	if err != nil {
		return nil
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		// proc_pid_mountinfo(5): "36 35 8:16 / /srv rw - ext4 /dev/sdb rw". Btrfs reports anonymous device numbers
		// there.
		left, right, _ := strings.Cut(s.Text(), " - ")
		l, r := strings.Fields(left), strings.Fields(right)
		if len(l) > 4 && len(r) > 1 && (l[2] == d.attribute("dev") || d.isPath(r[1])) {
			at = append(at, "it is mounted on "+unescape(l[4]))
		}
	}
	return at
}

// swap describes the device's use as swap space, if any.
func (d *Device) swap(table string) []string {
	b, _ := os.ReadFile(table)
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 0 && d.isPath(unescape(f[0])) {
			return []string{"this host swaps to it"}
		}
	}
	return nil
}

// isPath reports whether path resolves to the device.
func (d *Device) isPath(path string) bool {
	if !strings.HasPrefix(path, "/dev/") {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && d.Is(info)
}

// unescape decodes the kernel's octal escapes in a path.
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}
