// Package member manages a machine's cluster membership: it creates, joins, rejoins and recovers a cluster, and runs
// the daemon together with its API and web console.
package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/daemon"
	"github.com/pollux-ha/pollux/cluster/events/cosign"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/host/memguard"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/web"
	"github.com/pollux-ha/pollux/storage/durable"
)

// Program holds what the daemon needs from the binary that embeds it.
type Program struct {
	Version string // reported to other members
	// HostCPU probes the CPU that this machine can offer to guests. Without it guests have no CPU models.
	HostCPU cpumodel.Probe
	// MemoryGuard protects guest memory on a host. Without it the host's settings are neither changed nor checked.
	MemoryGuard *memguard.Guard
	// notifySocket is the service manager's socket. If empty, NOTIFY_SOCKET is used.
	notifySocket string
}

// RunHost runs the daemon of a host until ctx is done. It returns nil after a clean shutdown. Guests keep running.
func (p Program) RunHost(ctx context.Context, cfg *config.Config) error {
	return p.run(ctx, cfg, pki.RoleHost)
}

// RunWitness runs the daemon of a witness, a voter without guests, until ctx is done.
func (p Program) RunWitness(ctx context.Context, cfg *config.Config) error {
	p.HostCPU, p.MemoryGuard = nil, nil
	return p.run(ctx, cfg, pki.RoleWitness)
}

// A daemon that ran for longer than stableUptime is restarted at once. Otherwise it waits restartDelay, because it may
// fail again as quickly.
const (
	stableUptime = time.Minute
	restartDelay = time.Second
	// blockedRetryDelay is how long a member that may be a clone waits before it asks the others again whether it may
	// take part.
	blockedRetryDelay = 3 * time.Second
	// tooOldRetryDelay is longer, because each attempt joins the cluster and is logged.
	tooOldRetryDelay = time.Minute
)

func (p Program) run(ctx context.Context, cfg *config.Config, role pki.Role) error {
	log, err := logging.New(cfg.Log.Level, logging.Stderr())
	if err != nil {
		return err
	}
	log = logging.Thin(log)
	defer func() { _ = log.Sync() }()
	defer zap.RedirectStdLog(log)() // for libraries that use the standard logger
	manager := newManager(cmp.Or(p.notifySocket, os.Getenv("NOTIFY_SOCKET")), log)
	defer manager.started()
	var waitReason error // why the member may not take part yet
	for {
		begun := time.Now()
		err = p.runOnce(ctx, cfg, role, waitReason, manager, log)
		waitReason = nil
		if isInactive(err) {
			if ctx.Err() != nil { // the shutdown is clean, whether the error came just before or after it
				log.Warn("this machine is not active in its cluster", zap.Error(err))
				return nil
			}
			if err := p.waitUntilActive(ctx, cfg, role, err, manager, log); err != nil || ctx.Err() != nil {
				return err
			}
			if !throttle.Sleep(ctx, restartDelay) {
				return nil
			}
			continue
		}
		blocked := errors.Is(err, consensus.ErrCloned) || errors.Is(err, consensus.ErrMoved) || errors.Is(err, consensus.ErrPeerTooOld)
		if blocked && ctx.Err() != nil {
			return nil // it was stopped while waiting, and has nothing to shut down
		}
		if !blocked && !errors.Is(err, consensus.ErrStalled) && !errors.Is(err, consensus.ErrReverted) || ctx.Err() != nil {
			return err
		}
		log.Warn("the daemon is restarting; guests keep running", zap.Error(err))
		wait := restartDelay
		switch {
		case blocked:
			if wait = blockedRetryDelay; errors.Is(err, consensus.ErrPeerTooOld) {
				wait = tooOldRetryDelay
			}
			manager.ready(err.Error())
		case time.Since(begun) > stableUptime:
			continue
		}
		pause := func() { throttle.Sleep(ctx, wait) }
		if !blocked {
			pause()
		} else if waitReason = err; p.serveReasonDuring(cfg, role, waitReason, log, pause) != nil {
			pause()
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// runOnce runs the daemon until ctx is done or the daemon fails. After consensus.ErrStalled or ErrReverted a new daemon
// can start at once; after ErrCloned, ErrMoved or ErrPeerTooOld it may succeed later. waitReason is such an error from
// the previous attempt, or nil.
func (p Program) runOnce(ctx context.Context, cfg *config.Config, role pki.Role, waitReason error, manager *manager, log *zap.Logger) (err error) {
	for _, dir := range []string{cfg.StateDir, cfg.GuestsDir(), cfg.RunDir} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("create the daemon's directories: %w", withAdvice(err))
		}
	}
	// Open the socket first, to detect another daemon in the same run_dir before touching anything.
	var d *daemon.Daemon
	open := func() { d, err = daemon.OpenWithGuard(cfg, role, p.Version, p.HostCPU, p.MemoryGuard, log) }
	if waitReason != nil {
		if failed := p.serveReasonDuring(cfg, role, waitReason, log, open); failed != nil || err != nil {
			return errors.Join(withAdvice(err), failed)
		}
	}
	l, failed := console.Listen(cfg.Socket())
	if failed != nil {
		if d != nil {
			failed = errors.Join(failed, d.Close())
		}
		return failed
	}
	if d == nil {
		open()
	}
	if err != nil {
		return errors.Join(withAdvice(err), l.Close())
	}
	api := api.Serve(l, d, log.Named("api"))
	if cfg.APIAddress != "" {
		remote, err := console.ListenTLS(cfg.APIAddress, d.Identity(), log.Named("api"))
		if err != nil {
			return errors.Join(err, api.Close(), d.Close())
		}
		api.Mount(web.New(api, func() (all []web.Member) {
			for _, endpoint := range api.Endpoints() {
				all = append(all, web.Member{Name: endpoint.Name, URL: "https://" + endpoint.Address})
			}
			return all
		}))
		api.ServeAlso(remote) // after Mount, so that no request arrives before the pages exist
	}
	api.Announce(cfg.PageAddress(), cfg.ClusterAddress)
	manager.ready("")
	select {
	case <-ctx.Done():
		defer manager.stopping()()
		d.Evacuation().Leave()
		log.Info("daemon is stopping; guests keep running")
	case err = <-d.GivenUp(): // the machine is no longer a member; the process stays to report that
	case err = <-d.Stalled():
	}
	return errors.Join(err, api.Close(), d.Close())
}

// withAdvice adds a remedy to a file system error.
func withAdvice(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: run it as root, or as the owner of state_dir and run_dir", err)
	case durable.IsNoSpace(err):
		return fmt.Errorf("%w: free up disk space there and try again", err)
	case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w: state_dir and run_dir must be directories that can be written", err)
	}
	return err
}

// InitResult describes the cluster that Init created.
type InitResult struct {
	ClusterID     string `json:"cluster_id"`
	CAFingerprint string `json:"ca_fingerprint"` // SHA-256 of the CA's certificate, hexadecimal
	// SealKey is the public key with which this machine signs its logs. Auditors note it.
	SealKey string `json:"seal_key"`
}

// Init creates a cluster with cfg's machine as its first host: the CA, the machine's certificate and the gossip key. It
// fails if a cluster already exists. It neither needs nor starts a daemon.
func Init(cfg *config.Config) (*InitResult, error) {
	if cfg.ReplicationAddress == "" {
		return nil, fmt.Errorf("%w: replication_address is not set: a host needs it for checkpoint streams", config.ErrInvalid)
	}
	c, fingerprint, err := pki.Found(cfg.PKIDir(), cfg.Name)
	if err != nil {
		return nil, withAdvice(err)
	}
	return &InitResult{ClusterID: c.ID, CAFingerprint: fingerprint, SealKey: sealKey(cfg, c)}, nil
}

// sealKey creates a new member's log signing key, and returns "" on failure. The machine is a member regardless; its
// daemon retries and reports the error.
func sealKey(cfg *config.Config, c *pki.Cluster) string {
	key, err := cosign.OpenKey(cfg.PKIDir(), c.ID, cfg.Name)
	if err != nil {
		return ""
	}
	return key.String()
}

// JoinResult describes the membership that Join obtained.
type JoinResult struct {
	ClusterID string `json:"cluster_id"`
	Role      string `json:"role"`   // "host" or "witness": the token decides
	Issuer    string `json:"issuer"` // the host that admitted it
	// Former is the directory with the old state, if the machine was a member before.
	Former string `json:"former,omitempty"`
	// SealKey is as in InitResult.
	SealKey string `json:"seal_key"`
}

// Join adds cfg's machine to a cluster, with a token that `pollux token` issued on a running host for a machine of this
// name. The daemon can then be started, and adds itself to the Raft configuration. A removed machine joins as a new
// member, and one with an expired certificate gets a new one. In both cases the daemon may be running, and resumes by
// itself.
func Join(ctx context.Context, cfg *config.Config, token string) (*JoinResult, error) {
	var former string
	var c *pki.Cluster
	var issuer string
	var err error
	if errors.Is(consensus.StoredRemoval(cfg.RaftDir()), consensus.ErrRemoved) {
		c, issuer, former, err = joinAgain(ctx, cfg, token)
	} else {
		c, issuer, err = pki.Join(ctx, cfg.PKIDir(), cfg.Name, token)
	}
	if err != nil {
		return nil, withAdvice(err)
	}
	return &JoinResult{ClusterID: c.ID, Role: string(c.Role), Issuer: issuer, Former: former, SealKey: sealKey(cfg, c)}, nil
}
