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

// NewHost makes the Host of a configuration.
func NewHost(cfg *config.Config, log *zap.Logger) *Host {
	return &Host{cfg: cfg, log: log, confiner: confiner{cfg: cfg}, nodes: nodeClaims{claims: map[*numa.Claim]<-chan struct{}{}}}
}

// Start starts a process for a guest. The daemon talks to it until ctx ends, and the process lives on. events is called with Ready, Said, Asks and
// Ended, and must not block for long.
func (h *Host) Start(ctx context.Context, c ipc.ProcessConfig, events func(any)) (*Process, error) {
	if err := h.confiner.confine(&c); err != nil {
		return nil, err
	}
	return h.nodes.start(numa.Managed(), c, func() (*Process, error) {
		return spawn(ctx, program(h.cfg), c, h.cfg.ProcessDir(), h.log, events)
	})
}

// Adopt finds the living processes that an earlier daemon of this host has started. It fails where it can't be sure to have found all.
func (h *Host) Adopt(ctx context.Context, events func(guest string) func(any)) ([]*Process, error) {
	at := home{host: h.cfg.Name, dir: h.cfg.ProcessDir(), pki: h.cfg.PKIDir(), guests: h.cfg.GuestsDir()}
	found, err := adopt(ctx, program(h.cfg), at, h.log, events)
	h.nodes.adopt(numa.Managed(), found)
	return found, err
}

// KeepCertificates copies renewed certificates to where processes read them, until ctx ends.
func (h *Host) KeepCertificates(ctx context.Context) {
	h.confiner.keepCertificates(ctx, h.log)
}

// program is the command of a data-plane process.
func program(cfg *config.Config) []string {
	if len(cfg.Program) > 0 {
		return cfg.Program
	}
	// The path by which this program runs, which stays right when the file is replaced by an upgrade.
	if self, err := os.Executable(); err == nil {
		return []string{self}
	}
	return []string{"/proc/self/exe"}
}

// Outdated says whether a process runs another program than one that is started now would: an upgrade has replaced the file since. The
// process goes on with the old one for as long as it lives.
func (h *Host) Outdated(pid int) bool {
	// What the link leads to is there also where it has no name any more.
	is, err := os.Stat(filepath.Join("/proc", strconv.Itoa(pid), "exe"))
	if err != nil {
		return false // it has just ended
	}
	now, err := os.Stat(program(h.cfg)[0])
	return err == nil && !os.SameFile(is, now)
}

// ForgetTrials removes the logs of earlier trials' processes, which are kept until the next one begins.
func (h *Host) ForgetTrials(but string) {
	logs, _ := filepath.Glob(filepath.Join(h.cfg.ProcessDir(), "qualify-*"+processSuffix)) // the pattern is good
	for _, f := range logs {
		guest, _, ok := parseBase(strings.TrimSuffix(filepath.Base(f), processSuffix))
		if ok && guest != but && raftstate.IsTrialName(guest) {
			os.Remove(f)
		}
	}
}
