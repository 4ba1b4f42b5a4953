package process

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/numa"
)

// Host starts the processes of a host's guests, and finds those that an earlier daemon has started.
type Host struct {
	cfg      *config.Config
	log      *zap.Logger
	confiner confiner
	nodes    nodeClaims
}

// NewHost returns a Host for cfg.
func NewHost(cfg *config.Config, log *zap.Logger) *Host {
	return &Host{cfg: cfg, log: log, confiner: confiner{cfg: cfg}, nodes: nodeClaims{claims: map[*numa.Claim]<-chan struct{}{}}}
}

// Start starts a process for a guest. The daemon stays connected to it until ctx ends; the process outlives that.
// events receives Ready, Reported, Proposed, Exited and ipc.Gap values, and must not block for long.
func (h *Host) Start(ctx context.Context, c ipc.ProcessConfig, events func(any)) (*Process, error) {
	if err := h.confiner.confine(&c); err != nil {
		return nil, err
	}
	return h.nodes.start(numa.Managed(), c, func() (*Process, error) {
		return spawn(ctx, dataPlaneArgv(h.cfg), c, h.cfg.ProcessDir(), h.log, events)
	})
}

// Adopt returns the live processes that an earlier daemon of this host started. It fails if it can't be sure that it
// found all of them.
func (h *Host) Adopt(ctx context.Context, events func(guest string) func(any)) ([]*Process, error) {
	at := hostIdentity{host: h.cfg.Name, dir: h.cfg.ProcessDir(), pki: h.cfg.PKIDir(), guests: h.cfg.GuestsDir()}
	found, err := adopt(ctx, dataPlaneArgv(h.cfg), at, h.log, events)
	h.nodes.adopt(numa.Managed(), found)
	return found, err
}

// RefreshCertificates copies renewed certificates to where processes read them, until ctx ends.
func (h *Host) RefreshCertificates(ctx context.Context) {
	h.confiner.refreshCertificates(ctx, h.log)
}

// dataPlaneArgv returns the start of a data-plane process's command line.
func dataPlaneArgv(cfg *config.Config) []string {
	if len(cfg.Program) > 0 {
		return cfg.Program
	}
	// This binary's path, which stays valid when an upgrade replaces the file.
	if self, err := os.Executable(); err == nil {
		return []string{self}
	}
	return []string{"/proc/self/exe"}
}

// Outdated reports whether an upgrade has replaced the binary that a process runs. The process keeps the old one until
// it exits.
func (h *Host) Outdated(pid int) bool {
	// The link resolves even if its target has been unlinked.
	is, err := os.Stat(filepath.Join("/proc", strconv.Itoa(pid), "exe"))
	if err != nil {
		return false // it has just exited
	}
	now, err := os.Stat(dataPlaneArgv(h.cfg)[0])
	return err == nil && !os.SameFile(is, now)
}

// RemoveTrialLogs removes the process logs of all trials but the given one. They are kept until the next trial begins.
func (h *Host) RemoveTrialLogs(except string) {
	logs, _ := filepath.Glob(filepath.Join(h.cfg.ProcessDir(), "qualify-*"+processSuffix)) // the pattern is valid
	for _, f := range logs {
		guest, _, ok := parseBase(strings.TrimSuffix(filepath.Base(f), processSuffix))
		if ok && guest != except && raftstate.IsTrialName(guest) {
			os.Remove(f)
		}
	}
}
