package hostrules

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Disk describes the file system and devices under a directory.
type Disk struct {
	Dir string // the directory, or its nearest existing ancestor
	For string // what the directory is for: "state_dir", "the guests' disks"
	// Problem is the reason why the directory is not writable, or empty.
	Problem string

	FileSystem string   // "ext4"
	Options    []string // of the mount and of the file system
	FreeBytes  uint64   // available to non-root processes, such as guests'
	TotalBytes uint64
	// Holes is true if the file system can punch holes in a file.
	Holes   bool
	Devices []Device // the physical disks below all layers; empty if unknown

	Reflinks   bool
	Encryption Encryption

	// Appends and Rewrites are the times until an append, and an overwrite of an existing block, were durable.
	Appends, Rewrites []time.Duration
}

// Device is a disk.
type Device struct {
	Name       string // "sda"
	Model      string
	Rotational bool
	Virtual    bool // virtio and the like, whose backing storage is unknown
	// WriteBack is true if the kernel treats the disk's cache as volatile and flushes it. ReportsWriteBack is true if
	// the disk itself is known to report a write-back cache.
	WriteBack        bool
	ReportsWriteBack bool
	// Degraded is the number of missing members of a Linux software RAID array. Name is then the array's name.
	Degraded int
}

func (d Disk) question(id, what string) qualify.Question {
	return qualify.Question{ID: "disk." + id, Area: AreaDisks, Title: what + " " + d.Dir}
}

// Limits for flush latency. The cluster decides within tens of milliseconds unless a flush delays it, and it reports a
// disk that takes half a second.
const (
	flushGood     = 10 * time.Millisecond
	flushBad      = 100 * time.Millisecond
	flushTailGood = 100 * time.Millisecond
	flushTailBad  = 500 * time.Millisecond

	// Lower bounds for a real flush: half a rotation at 15,000 rpm, and the time for one command on a bus.
	minRotationLatency = 2 * time.Millisecond
	minCommandLatency  = 8 * time.Microsecond

	minFreeBytes  = 1 << 30
	goodFreeBytes = 10 << 30
)

// Checks evaluates the disk.
func (d Disk) Checks() []qualify.Check {
	if d.Problem != "" {
		return []qualify.Check{d.question("flush", "Flush latency of").NotDone("not writable: "+d.Problem, "Run pollux qualify as root; mount the file system writable.")}
	}
	if slices.Contains(inMemory, d.FileSystem) {
		return []qualify.Check{d.question("durable", "Durability of").Failed(
			fmt.Sprintf("it is in memory (%s) and does not survive a power failure", d.FileSystem), "Use a directory on a disk for "+d.For+".")}
	}
	checks := []qualify.Check{d.flush(), d.durability(), d.freeSpace(), d.encryption(), d.reflink()}
	for _, v := range d.Devices {
		if v.Degraded > 0 {
			checks = append(checks, d.question("array", "RAID array for").Warning(fmt.Sprintf("%s is missing %s", v.Name, textfmt.Count(v.Degraded, "disk")),
				"Replace the disk and add the new one (mdadm --add) before another one fails."))
		}
	}
	return checks
}

// inMemory lists the file systems that are not persistent.
var inMemory = []string{"tmpfs", "ramfs", "rootfs"}

func (d Disk) flush() qualify.Check {
	q := d.question("flush", "Flush latency of")
	if len(d.Appends) == 0 {
		return q.NotDone("none completed", "Find the source of the disk load (iostat -x 1), then qualify again.")
	}
	median, tail := quantile(d.Appends, 0.5), quantile(d.Appends, 0.99)
	figure := flushFigure("durable append", d.Appends)
	const advice = "Put the directory on an SSD with power-loss protection, and check for other disk load (iostat -x 1). Every cluster decision, including failover, waits for such a write."
	seen := fmt.Sprintf("%s, 99th percentile %s", duration(median), duration(tail))
	if n := len(d.Appends); n < 100 {
		seen = fmt.Sprintf("%s, the slowest of %d took %s", duration(median), n, duration(tail))
	}
	if names := d.names(); names != "" {
		seen += "; the disk is " + names
	}
	var c qualify.Check
	switch {
	case median > flushBad || tail > flushTailBad:
		c = q.Failed("too slow: "+seen, advice)
	case median > flushGood || tail > flushTailGood:
		c = q.Warning("slow: "+seen, advice)
	default:
		c = q.Passed(seen)
	}
	return c.With(figure, flushFigure("durable overwrite", d.Rewrites))
}

func flushFigure(name string, samples []time.Duration) qualify.Figure {
	worst := milliseconds(quantile(samples, 1))
	return qualify.Figure{Name: name, Unit: "ms", Value: milliseconds(quantile(samples, 0.5)), Worst: &worst, Samples: len(samples)}
}

// String returns the disk's name, with its model if that is known.
func (v Device) String() string {
	if v.Model == "" {
		return v.Name
	}
	return v.Name + " (" + v.Model + ")"
}

// names lists the disks.
func (d Disk) names() string {
	var names []string
	for _, v := range d.Devices {
		names = append(names, v.String())
	}
	return strings.Join(names, ", ")
}

func (d Disk) durability() qualify.Check {
	q := d.question("durable", "Durability of")
	rotational, virtual := len(d.Devices) > 0, false
	for _, v := range d.Devices {
		rotational = rotational && v.Rotational
		virtual = virtual || v.Virtual
		if v.ReportsWriteBack && !v.WriteBack {
			return q.Failed(fmt.Sprintf("%s has a volatile write cache, and flushing is disabled: a power failure loses acknowledged guest writes", v),
				fmt.Sprintf("As root: `echo write back > %s`, and remove any boot setting that overrides it.", textfmt.Shell("/sys/block/"+v.Name+"/queue/write_cache")))
		}
	}
	where := cmp.Or(d.FileSystem, "an unknown file system") // e.g. in a chroot, where the kernel lists no mounts
	if names := d.names(); names != "" {
		where += " on " + names
	}
	median := quantile(d.Rewrites, 0.5)
	switch {
	case slices.ContainsFunc(d.Options, func(o string) bool { return o == "nobarrier" || o == "barrier=0" }):
		return q.Failed(where+" is mounted with nobarrier: a power failure loses acknowledged guest writes", "Remove the option from /etc/fstab and remount.")
	case len(d.Rewrites) == 0:
		return q.NotDone("no flush completed", "Find the source of the disk load, then qualify again.")
	case median < minCommandLatency:
		return q.Failed(fmt.Sprintf("%s: a flush takes %s, which is too fast for any device; flushes are being ignored", where, duration(median)),
			"Find what discards flushes: a file system option (ZFS: sync=disabled), a preloaded library, or a virtual disk with unsafe caching.")
	case virtual:
		return q.Passed(fmt.Sprintf("%s: flushes go to a virtual disk; durability depends on the underlying host", where))
	case rotational && median < minRotationLatency:
		return q.Warning(fmt.Sprintf("%s: a flush takes %s, less than one disk rotation; a cache acknowledges it", where, duration(median)),
			"Verify that this is a battery- or flash-backed RAID controller cache, that the controller reports battery failure, and that the disks' own caches are disabled.")
	}
	return q.Passed(where + ": flush latency is plausible for this device. Only a power-cut test can prove durability")
}

func (d Disk) freeSpace() qualify.Check {
	q := d.question("room", "Free space in")
	seen := fmt.Sprintf("%s of %s free", textfmt.Size(d.FreeBytes), textfmt.Size(d.TotalBytes))
	const advice = "Free up disk space, or move the directory to a larger disk. When it is full, changes are refused and guests with growing disks fail over."
	switch {
	case d.FreeBytes < minFreeBytes:
		return q.Failed(seen, advice)
	case d.FreeBytes < goodFreeBytes:
		return q.Warning(seen, advice)
	case !d.Holes:
		return q.Warning(fmt.Sprintf("%s; %s cannot reclaim space that guests discard", seen, d.FileSystem), "Use ext4 or XFS.")
	}
	return q.Passed(seen)
}

// quantile returns the nearest-rank quantile, or 0 if there are no samples.
func quantile(samples []time.Duration, q float64) time.Duration {
	if len(samples) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(samples))
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// duration formats d with at least two significant digits.
func duration(d time.Duration) string {
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond} {
		if d >= 10*unit {
			return d.Round(unit).String()
		}
		if d >= unit {
			return d.Round(unit / 10).String()
		}
	}
	return d.String()
}
