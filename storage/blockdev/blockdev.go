// Package blockdev reads a block device's size, identity and users from sysfs. It never opens the device.
//
// Names such as /dev/sdb and numbers such as 8:16 depend on the order of discovery at boot. A device is therefore
// identified by something persistent: the UUID of a logical volume or array, a drive's WWID or serial number, or a
// partition's start on its drive.
package blockdev

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Device is a block device.
type Device struct {
	Path string // the path that was looked up
	Size int64  // bytes
	// ID identifies the device under any name. It is "" if the device has no persistent identity.
	ID         string
	stableName string // persistent name chosen by an administrator, or ""
	dir        string // its directory in /sys
}

// sectorBytes is the unit of sizes in sysfs, regardless of the device's sector size.
const sectorBytes = 512

// Find returns the block device at path, or nil if path is something else or does not exist. A dangling link is an
// error.
func Find(path string) (*Device, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if to, linkErr := os.Readlink(path); linkErr == nil {
			return nil, fmt.Errorf("%s points to %s, which does not exist: mount or attach its storage, or activate its volume group (`vgchange -ay`)", path, textfmt.Text(to))
		}
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("inspect %s: %w", path, err)
	}
	return Of(path, info)
}

// Of returns the device for a file's status, or nil if the file is not a block device.
func Of(path string, info fs.FileInfo) (*Device, error) {
	n, ok := deviceNumber(info)
	if !ok {
		return nil, nil
	}
	dir, err := filepath.EvalSymlinks("/sys/dev/block/" + n)
	if err != nil {
		return nil, fmt.Errorf("find out which device %s is: %w", path, err)
	}
	return describe(path, dir)
}

// deviceNumber returns a block device's major and minor number, such as "8:16", which is valid until the next boot. ok
// is false for other files.
func deviceNumber(info fs.FileInfo) (text string, ok bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || info.Mode()&fs.ModeDevice == 0 || info.Mode()&fs.ModeCharDevice != 0 {
		return "", false
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)), true
}

func describe(path, dir string) (*Device, error) {
	d := &Device{Path: path, dir: dir}
	sectors, err := strconv.ParseInt(d.attribute("size"), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("find out how large %s is: %w", path, err)
	}
	d.Size = sectors * sectorBytes
	d.stableName = stableName(path, filepath.Base(dir))
	d.ID = cmp.Or(identity(dir), d.stableName)
	return d, nil
}

// Node returns the kernel's name for the device, such as /dev/sdb, which is valid until the next boot.
func (d *Device) Node() string { return "/dev/" + filepath.Base(d.dir) }

// Is reports whether a file is this device, under any name.
func (d *Device) Is(info fs.FileInfo) bool {
	n, ok := deviceNumber(info)
	return ok && n == d.attribute("dev")
}

// CheckFits returns an error if sysfs shows that the device can't hold a disk of the given size.
func (d *Device) CheckFits(bytes int64, readOnly bool) error {
	switch {
	case d.Size < bytes:
		return fmt.Errorf("%s points to %s, which has %d bytes, but the guest's disk has %d: enlarge the device, or choose another one", d.Path, d.Node(), d.Size, bytes)
	case !readOnly && d.attribute("ro") == "1":
		return fmt.Errorf("%s points to %s, which is read-only: make it writable (`blockdev --setrw`, `lvchange --permission rw`)", d.Path, d.Node())
	case !readOnly && d.ID == "":
		return fmt.Errorf("%s points to %s, which has no persistent identity across reboots: link to its name under /dev/disk/by-id or /dev/disk/by-path", d.Path, d.Node())
	}
	return nil
}

// CheckUnused returns an error if the device is in use. It does not detect processes that have it open.
func (d *Device) CheckUnused() error {
	if users := d.Users(); users != "" {
		return fmt.Errorf("%s points to %s, which is in use: %s. Nothing was written to it. Choose another device, or free this one", d.Path, d.Node(), users)
	}
	return nil
}

// CheckSame returns an error if a disk copy is no longer on the device recorded as id. For a regular file, id is "" and
// now is nil.
func CheckSame(path, id string, now *Device) error {
	var is, was string
	switch {
	case now == nil && id == "", now != nil && id != "" && (id == now.ID || id == now.stableName):
		return nil
	case now == nil:
		is, was = "is not a block device", "on one"
	case id == "":
		is, was = "points to a block device, "+now.Node(), "in a file"
	default:
		is, was = fmt.Sprintf("points to %s (%s)", now.Node(), textfmt.Text(now.ID)), "on another device"
	}
	if id != "" {
		was += " (" + textfmt.Text(id) + ")"
	}
	return fmt.Errorf("%s %s, but this host's copy of the disk is %s. Nothing was written there. Point the name at the copy again. "+
		"To use the new location, remove %s.mark: the other host resynchronizes it, and a guest without another copy needs a start with --accept-loss", path, is, was, path)
}

// attribute reads a sysfs attribute of the device, or returns "" if it is missing.
func (d *Device) attribute(name string) string { return attribute(d.dir, name) }

func attribute(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name)) // not every device has every attribute
	return strings.TrimSpace(string(b))
}

// identity returns the persistent ID of the device with this sysfs directory, or "".
func identity(dir string) string {
	if attribute(dir, "partition") != "" {
		drive := identity(filepath.Dir(dir))
		if drive == "" {
			return ""
		}
		return drive + " from sector " + attribute(dir, "start")
	}
	for _, a := range []struct{ kind, name string }{
		{"dm", "dm/uuid"},             // logical volumes, multipath and encrypted devices
		{"md", "md/uuid"},             // arrays
		{"wwid", "wwid"},              // NVMe
		{"wwid", "device/wwid"},       // SCSI, SATA, SAS
		{"serial", "serial"},          // virtio
		{"cid", "device/cid"},         // memory cards
		{"file", "loop/backing_file"}, // loop devices
	} {
		// Some vendors pad the value with spaces.
		if id := strings.Join(strings.Fields(attribute(dir, a.name)), " "); id != "" {
			return a.kind + " " + id
		}
	}
	return ""
}

// GlobalID returns the ID that the device has on every host that sees it, as on a SAN, or "" if it has none. Serial
// numbers do not count, because emulated and cheap drives may share them.
func (d *Device) GlobalID() string {
	var drives []string
	for _, id := range drivesOf(d.dir) {
		if kind, _, _ := strings.Cut(strings.TrimPrefix(id, "wwid "), "."); kind == "naa" || kind == "eui" || kind == "uuid" {
			drives = append(drives, id)
		}
	}
	if len(drives) == 0 {
		return ""
	}
	slices.Sort(drives)
	return strings.Join(append([]string{identity(d.dir)}, slices.Compact(drives)...), " on ")
}

// drivesOf returns the IDs of the drives that underlie a device.
func drivesOf(dir string) (ids []string) {
	if attribute(dir, "partition") != "" {
		return drivesOf(filepath.Dir(dir))
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, b := range below {
		if real, err := filepath.EvalSymlinks(filepath.Join(dir, "slaves", b.Name())); err == nil {
			ids = append(ids, drivesOf(real)...)
		}
	}
	if len(below) == 0 {
		ids = append(ids, identity(dir))
	}
	return ids
}

// stableName returns the name that an administrator chose for a device without an ID, such as a ZFS volume. It returns
// "" for the kernel's own name.
func stableName(path, kernel string) string {
	if to, err := os.Readlink(path); err == nil {
		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(path), to)
		}
		path = to
	}
	if filepath.Base(path) == kernel || !strings.HasPrefix(path, "/dev/") {
		return ""
	}
	return "name " + path
}

// SupportsWriteZeroes reports whether the device can zero a range without being sent the data.
func (d *Device) SupportsWriteZeroes() bool {
	n, err := strconv.ParseUint(d.queue("write_zeroes_max_bytes"), 10, 64)
	return err == nil && n > 0
}

// queue reads an attribute of the drive's queue, which its partitions share.
func (d *Device) queue(name string) string {
	if d.attribute("partition") != "" {
		return attribute(filepath.Dir(d.dir), "queue/"+name)
	}
	return d.attribute("queue/" + name)
}

// WriteCounter is the kernel's count of the sectors written to a device. It stays readable when /sys is no longer
// accessible.
type WriteCounter struct {
	prefix string // identifies the boot and the device
	stat   *os.File
}

// WriteCounter opens the device's counter, or returns nil if the kernel keeps none.
func (d *Device) WriteCounter() *WriteCounter {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || d.queue("iostats") != "1" {
		return nil
	}
	f, err := os.Open(filepath.Join(d.dir, "stat"))
	if err != nil {
		return nil
	}
	return &WriteCounter{strings.Join([]string{strings.TrimSpace(string(boot)), d.attribute("dev"), d.attribute("diskseq")}, " "), f}
}

// Text returns a value that changes with every write to the device and with every boot, or "" if the counter is
// unreadable.
func (c *WriteCounter) Text() string {
	if c == nil {
		return ""
	}
	var b [512]byte
	n, _ := c.stat.ReadAt(b[:], 0) // with io.EOF
	// Documentation/admin-guide/iostats.rst: fields 7 and 14 are the sectors that were written and discarded.
	f := strings.Fields(string(b[:n]))
	if len(f) < 7 {
		return ""
	}
	text := c.prefix + " " + f[6]
	if len(f) > 13 {
		text += " " + f[13]
	}
	return text
}

// Touched reports whether the kernel has counted a write or discard since the device appeared.
func (c *WriteCounter) Touched() bool {
	return c != nil && strings.Trim(strings.TrimPrefix(c.Text(), c.prefix), " 0") != ""
}

// Close closes the counter.
func (c *WriteCounter) Close() error {
	if c == nil {
		return nil
	}
	return c.stat.Close()
}
