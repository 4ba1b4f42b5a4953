package inventory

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

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Summarize returns the median and the maximum of samples.
func Summarize(samples []time.Duration) hostinfo.Times {
	if len(samples) == 0 {
		return hostinfo.Times{}
	}
	sorted := slices.Sorted(slices.Values(samples))
	ms := func(d time.Duration) float64 { return float64(d.Round(time.Microsecond)) / float64(time.Millisecond) }
	return hostinfo.Times{P50: ms(sorted[len(sorted)/2]), Worst: ms(sorted[len(sorted)-1]), Samples: len(sorted)}
}

// Collect surveys this host. A brief survey writes nothing to disk.
func Collect(ctx context.Context, cfg *config.Config, version string, brief bool) hostinfo.Survey {
	memory := readFields("/proc/meminfo", ":")
	s := hostinfo.Survey{
		Host: cfg.Name, Version: version, Machine: machineInfo(), StateDir: cfg.StateDir,
		MemoryBytes: parseKiB(memory["MemTotal"]), MemoryAvailableBytes: parseKiB(memory["MemAvailable"]),
		SilenceMs: float64(cmp.Or(cfg.Timeouts.Silence.D(), ipc.DefaultSilence)) / float64(time.Millisecond), Synchronized: synchronized(),
	}
	s.StateDevice = blockDevice(cfg.StateDir)
	var stat unix.Statfs_t
	err := unix.Statfs(cfg.StateDir, &stat)
	if err == nil {
		s.StateFreeBytes = stat.Bavail * uint64(stat.Bsize)
		if !brief {
			s.Flush, err = measureFlush(ctx, cfg.StateDir)
		}
	}
	if err != nil {
		s.Problem = err.Error()
	}
	var errs [2]error
	s.Networks, errs[0] = networks(cfg)
	s.Links, errs[1] = Endpoints(cfg.ReplicationAddresses)
	if err := errors.Join(errs[:]...); err != nil {
		s.Problem = strings.TrimPrefix(s.Problem+"; "+err.Error(), "; ")
	}
	return s
}

// blockDevice returns the name of the block device that holds dir, or "" if the kernel names none.
func blockDevice(dir string) string {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return ""
	}
	at := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	return cmp.Or(readText(at+"/dm/name"), readFields(at+"/uevent", "=")["DEVNAME"])
}

const (
	maxFlushSamples = 60
	flushTime       = 2 * time.Second
	flushFile       = ".survey-*"
)

// measureFlush measures how long a small write, like those of the Raft log, takes to become durable. Its load is low
// enough for a disk that guests use.
func measureFlush(ctx context.Context, dir string) (t hostinfo.Times, err error) {
	f, err := os.CreateTemp(dir, flushFile)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	block := make([]byte, 4096)
	var samples []time.Duration
	for begun := time.Now(); len(samples) < maxFlushSamples && (time.Since(begun) < flushTime || len(samples) == 0) && ctx.Err() == nil; {
		start := time.Now()
		if _, err := f.Write(block); err != nil {
			return t, err
		}
		if err := f.Sync(); err != nil {
			return t, fmt.Errorf("flush %s: %w", f.Name(), err)
		}
		samples = append(samples, time.Since(start))
	}
	return Summarize(samples), nil
}

func machineInfo() hostinfo.Machine {
	id := func(name string) string { return readText(filepath.Join("/sys/class/dmi/id", name)) }
	m := hostinfo.Machine{
		Vendor: id("sys_vendor"), Product: id("product_name"), Serial: id("product_serial"),
		Firmware: strings.TrimSpace(id("bios_vendor") + " " + id("bios_version")), Kernel: readText("/proc/sys/kernel/osrelease"),
		OperatingSystem: strings.Trim(readFields("/etc/os-release", "=")["PRETTY_NAME"], `"`),
	}
	for line := range strings.Lines(readText("/proc/cpuinfo")) {
		switch key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) {
		case "processor":
			m.Processors++
		case "model name":
			m.Processor = strings.TrimSpace(value)
		}
	}
	return m
}

// readText returns a file's trimmed content, or "" if it can't be read.
func readText(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// readFields parses a file with one name and value per line.
func readFields(path, separator string) map[string]string {
	m := map[string]string{}
	for line := range strings.Lines(readText(path)) {
		if key, value, ok := strings.Cut(line, separator); ok {
			m[strings.TrimSpace(key)] = strings.TrimSpace(value)
		}
	}
	return m
}

// parseKiB converts a size from /proc/meminfo to bytes.
func parseKiB(value string) uint64 {
	n, err := strconv.ParseUint(strings.TrimSuffix(value, " kB"), 10, 64)
	if err != nil {
		return 0
	}
	return n << 10
}
