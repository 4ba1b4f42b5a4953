package hostcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// disk inspects the file system and devices under a directory, and measures flush latency there.
func (s system) disk(ctx context.Context, dir, what string) hostrules.Disk {
	d := hostrules.Disk{Dir: nearestExisting(dir), For: what}
	var st unix.Stat_t
	var statfs unix.Statfs_t
	if err := errors.Join(unix.Stat(d.Dir, &st), unix.Statfs(d.Dir, &statfs)); err != nil {
		d.Problem = err.Error()
		return d
	}
	d.FreeBytes, d.TotalBytes = statfs.Bavail*uint64(statfs.Bsize), statfs.Blocks*uint64(statfs.Bsize)
	m := mountOf(s.text("proc/self/mountinfo"), d.Dir)
	d.FileSystem, d.Options = m.fileSystem, m.options
	major, minor := unix.Major(st.Dev), unix.Minor(st.Dev)
	if major == 0 && strings.HasPrefix(m.source, "/dev/") { // Btrfs reports an anonymous device number
		if unix.Stat(s.path(m.source), &st) == nil {
			major, minor = unix.Major(st.Rdev), unix.Minor(st.Rdev)
		}
	}
	if major != 0 {
		device := fmt.Sprintf("sys/dev/block/%d:%d", major, minor)
		d.Devices, d.Encryption = s.devices(device), s.encryption(device)
	}
	if err := measureFlushes(ctx, &d); err != nil {
		d.Problem = err.Error()
	}
	return d
}

// nearestExisting returns dir, or its nearest ancestor that exists.
func nearestExisting(dir string) string {
	for dir != filepath.Dir(dir) {
		if info, err := os.Stat(dir); err == nil && info.IsDir() {
			return dir
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

type mount struct {
	point, fileSystem, source string
	options                   []string
}

// mountOf finds the mount that a directory is on (proc_pid_mountinfo(5)).
func mountOf(mountinfo, dir string) (best mount) {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	for line := range strings.Lines(mountinfo) {
		before, after, ok := strings.Cut(line, " - ")
		b, a := strings.Fields(before), strings.Fields(after)
		if !ok || len(b) < 6 || len(a) < 3 {
			continue
		}
		point := unescape(b[4])
		// Of two mounts on the same directory, the later one is on top.
		if inside(dir, point) && len(point) >= len(best.point) {
			best = mount{point: point, fileSystem: a[0], source: unescape(a[1]), options: append(strings.Split(b[5], ","), strings.Split(a[2], ",")...)}
		}
	}
	return best
}

func inside(path, dir string) bool {
	return dir == "/" || path == dir || strings.HasPrefix(path, dir+"/")
}

// unescape decodes the octal escapes in mountinfo, such as "\040" for a space.
func unescape(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+3 < len(s) {
			if n, err := strconv.ParseUint(s[i+1:i+4], 8, 8); err == nil {
				b.WriteByte(byte(n))
				i += 3
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}

// maxLayers limits the depth of stacked devices.
const maxLayers = 8

// devices returns the physical disks below a block device, and any degraded arrays.
func (s system) devices(path string) []hostrules.Device {
	dir, err := filepath.EvalSymlinks(s.path(path))
	if err != nil {
		return nil
	}
	var all []hostrules.Device
	s.collectDevices(dir, maxLayers, &all)
	return all
}

func (s system) collectDevices(dir string, layers int, all *[]hostrules.Device) {
	if _, err := os.Lstat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	name := filepath.Base(dir)
	if layers == 0 || slices.ContainsFunc(*all, func(d hostrules.Device) bool { return d.Name == name }) {
		return
	}
	at := system(dir)
	members := at.names("slaves")
	for _, member := range members {
		if to, err := filepath.EvalSymlinks(at.path("slaves", member)); err == nil {
			s.collectDevices(to, layers-1, all)
		}
	}
	if n := at.number("md/degraded"); n > 0 {
		*all = append(*all, hostrules.Device{Name: name, Degraded: int(n), Virtual: true})
	}
	if len(members) > 0 {
		return
	}
	d := hostrules.Device{
		Name: name, Model: cmp.Or(at.text("device/model"), at.text("device/name")),
		Rotational: at.text("queue/rotational") == "1", WriteBack: at.text("queue/write_cache") == "write back",
	}
	d.Virtual = isVirtual(d)
	for _, target := range at.names("device/scsi_disk") {
		d.ReportsWriteBack = strings.HasPrefix(at.text("device/scsi_disk", target, "cache_type"), "write back")
	}
	*all = append(*all, d)
}

// isVirtual reports whether a disk is a VM's, file-backed, in memory or on the network.
func isVirtual(d hostrules.Device) bool {
	for _, prefix := range []string{"vd", "xvd", "loop", "nbd", "rbd", "drbd", "zram", "ram"} {
		if strings.HasPrefix(d.Name, prefix) {
			return true
		}
	}
	for _, maker := range []string{"QEMU", "VMware", "Virtual", "VBOX", "Elastic Block", "nvme_card", "PersistentDisk"} {
		if strings.Contains(d.Model, maker) {
			return true
		}
	}
	return false
}

const (
	// Each of the two kinds of flush is measured at most maxFlushes times, and for at most maxFlushTime.
	maxFlushes   = 200
	maxFlushTime = 3 * time.Second
	blockBytes   = 4096

	probePattern = ".pollux-qualify-*"
)

// measureFlushes writes to a temporary file: first appends, like a log, then overwrites of one block, like a guest's
// database. The file is not unlinked, because some file systems skip flushes of a file without a name.
func measureFlushes(ctx context.Context, d *hostrules.Disk) (err error) {
	f, err := os.CreateTemp(d.Dir, probePattern)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	block := make([]byte, blockBytes)
	for i := range block {
		block[i] = byte(i*i + i>>5) // data that a file system will not compress away
	}
	measure := func(samples *[]time.Duration, sync func() error, at func(i int) int64) error {
		for begun, i := time.Now(), 0; i < maxFlushes && time.Since(begun) < maxFlushTime && ctx.Err() == nil; i++ {
			block[0]++
			start := time.Now()
			if _, err := f.WriteAt(block, at(i)); err != nil {
				return err
			}
			if err := sync(); err != nil {
				return err
			}
			*samples = append(*samples, time.Since(start))
		}
		return nil
	}
	if err := measure(&d.Appends, f.Sync, func(i int) int64 { return int64(i) * blockBytes }); err != nil {
		return err
	}
	if err := measure(&d.Rewrites, func() error { return unix.Fdatasync(int(f.Fd())) }, func(int) int64 { return 0 }); err != nil {
		return err
	}
	d.Reflinks = unix.IoctlFileCloneRange(int(f.Fd()), &unix.FileCloneRange{Src_fd: int64(f.Fd()), Src_length: blockBytes, Dest_offset: blockBytes}) == nil
	d.Holes = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, blockBytes) == nil
	return ctx.Err()
}
