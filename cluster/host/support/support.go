// Package support collects a member's part of a support bundle: version, configuration, logs and hardware.
//
// It needs neither quorum nor a daemon. Secrets and guest data stay out because only listed files are read, and only
// listed keys of logs and of the configuration keep their values. Keys, secrets files, Raft's log, disks and memory are
// never opened. Only GuestData reads consoles.
package support

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/fencing/uplink"
)

const (
	// Call is the name of the RPC by which members request each other's parts.
	Call = "support"
	// Timeout bounds Collect. What a hung disk or command has not delivered by then is reported as missing.
	Timeout = 20 * time.Second
	// MaxMemberBytes limits the total size of a member's files.
	MaxMemberBytes = 16 << 20
	// MaxEvents is how many of a member's newest events are collected.
	MaxEvents = 5000

	maxFileBytes       = 2 << 20
	maxProcessLogBytes = 256 << 10
	maxProcessLogs     = 200
)

// A source produces one file.
type source struct {
	name string
	read func(context.Context) (string, error)
}

// Collect gathers this member's part. recentLog is the daemon's in-memory log, or nil.
func Collect(ctx context.Context, cfg *config.Config, version string, recentLog []byte, processes []*process.Process) hostinfo.Support {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	all := []source{
		{"version.txt", func(context.Context) (string, error) { return version + "\n", nil }},
		{"config.toml", func(context.Context) (string, error) { return Config(cfg) }},
		{"survey.json", func(ctx context.Context) (string, error) { return Answer(inventory.Collect(ctx, cfg, version, true)) }},
		{"events.jsonl", func(ctx context.Context) (string, error) { return events(ctx, cfg.EventLog()) }},
		{"journal.log", journal("--unit=pollux.service")},
		{"kernel.log", kernelLog},
		{"kernel-previous-boot.log", journal("--dmesg", "--boot=-1", "--output=short-iso-precise")},
		{"kernel-parameters.txt", excerpt("/proc/cmdline", kernelParameters)},
		{"mounts.txt", excerpt("/proc/self/mounts", mounts)},
		{"interfaces.txt", interfaces},
		{"firmware.txt", firmwarePackages},
	}
	if recentLog != nil {
		all = append(all, source{"daemon.log", func(context.Context) (string, error) { return Log(recentLog), nil }})
	}
	for _, name := range slices.Sorted(maps.Keys(systemFiles)) {
		all = append(all, source{name, func(context.Context) (string, error) { return readSystem(systemFiles[name]), nil }})
	}
	logs, older := guestLogs(cfg.ProcessDir())
	part := gather(ctx, slices.Concat(all, processSources(processes), logs))
	if older > 0 {
		part.Missing = append(part.Missing, fmt.Sprintf("%d older logs of guest processes", older))
	}
	return part
}

// gather reads all sources concurrently, so that a hung one delays no other. Later sources are left out once the part
// is full.
func gather(ctx context.Context, sources []source) (part hostinfo.Support) {
	type result struct {
		text string
		err  error
	}
	results := make([]chan result, len(sources))
	turns := make(chan struct{}, 1) // guest logs are many, and guests need the CPUs
	for i, s := range sources {
		results[i] = make(chan result, 1)
		go func() {
			if strings.HasPrefix(s.name, guestLogDir) && strings.HasSuffix(s.name, ".log") {
				select {
				case turns <- struct{}{}:
					defer func() { <-turns }()
				case <-ctx.Done():
					return
				}
			}
			text, err := s.read(ctx)
			results[i] <- result{text, err}
		}()
	}
	remaining := MaxMemberBytes
	for i, s := range sources {
		r := result{err: errors.New("timed out")}
		select {
		case r = <-results[i]:
		case <-ctx.Done():
			if len(results[i]) > 0 {
				r = <-results[i]
			}
		}
		if len(r.text) > maxFileBytes && s.name != screenFile {
			const note = "(older lines were cut)\n"
			_, rest, _ := strings.Cut(r.text[len(r.text)-maxFileBytes+len(note):], "\n")
			r.text = note + rest
		}
		if len(r.text) > remaining {
			r = result{err: fmt.Errorf("a member's files are limited to %d MiB", MaxMemberBytes>>20)}
		}
		if r.err != nil {
			part.Missing = append(part.Missing, Scrub(s.name+": "+r.err.Error()))
		}
		if r.text != "" {
			remaining -= len(r.text)
			part.Files = append(part.Files, hostinfo.SupportFile{Name: s.name, Text: r.text, Base64: s.name == screenFile})
		}
	}
	return part
}

func excerpt(path string, choose func(string) string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		b, err := os.ReadFile(path)
		return choose(string(b)), err
	}
}

// events returns the newest events. If the log is damaged, it returns what it could read along with the error.
func events(ctx context.Context, path string) (string, error) {
	var lines []byte
	var failed error
	for line, err := range audit.OpenHistory(path).Lines(ctx, audit.Query{Newest: MaxEvents}) {
		if err != nil {
			failed = err
			continue
		}
		lines = append(append(lines, bytes.TrimSpace(line)...), '\n')
	}
	return Log(lines), failed
}

func journal(args ...string) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		cmd := exec.CommandContext(ctx, "journalctl", append([]string{"--no-pager", "--quiet", "--lines=5000", "--output=cat"}, args...)...)
		cmd.WaitDelay = time.Second
		out, err := cmd.Output()
		if len(out) == 0 {
			if errors.Is(err, exec.ErrNotFound) {
				return "", err
			}
			return "", errors.New("the system's journal has no such entries")
		}
		return Log(out), err
	}
}

func kernelLog(context.Context) (string, error) {
	b := make([]byte, maxFileBytes)
	n, err := unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, b)
	if err != nil {
		return "", err
	}
	return Log(b[:n]), nil
}

func interfaces(context.Context) (string, error) {
	links, err := uplink.Links()
	var out strings.Builder
	for _, l := range links {
		a := l.Attrs()
		addresses, _ := netlink.AddrList(l, netlink.FAMILY_ALL) // the interface may just have disappeared
		fmt.Fprintf(&out, "%d: %s %s %s mtu %d master %d parent %d %s %q %v\n", a.Index, a.Name, l.Type(), a.OperState, a.MTU, a.MasterIndex, a.ParentIndex, a.HardwareAddr, a.Alias, addresses)
	}
	return out.String(), err
}

const guestLogDir = "guests/"

// guestLogs returns the logs of guests' processes, newest first, and how many older ones it omitted. A guest's serial
// console is in another directory.
func guestLogs(dir string) (logs []source, older int) {
	entries, _ := os.ReadDir(dir) // a witness has none
	var files []os.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && filepath.Ext(e.Name()) == ".log" {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, f := range files[:min(len(files), maxProcessLogs)] {
		logs = append(logs, source{guestLogDir + f.Name(), func(context.Context) (string, error) {
			b, err := tail(filepath.Join(dir, f.Name()), maxProcessLogBytes)
			return Log(b), err
		}})
	}
	return logs, len(files) - len(logs)
}

// tail returns the whole lines among the last bytes of a file.
func tail(path string, size int64) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	from := max(0, info.Size()-size)
	b, err := io.ReadAll(io.NewSectionReader(f, from, size))
	if from > 0 {
		_, b, _ = bytes.Cut(b, []byte("\n"))
	}
	return b, err
}
