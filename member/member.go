// Package member makes a machine a member of a cluster: it founds one, joins one, leaves and comes back, and runs the daemon with its API.
// The parts of the daemon are packages of cluster, the API is console; this one joins them.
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

// Program is what a member's daemon has to know of the program that it is a part of.
type Program struct {
	Version string // what members tell each other
	// HostCPU finds out what CPU this machine can give to guests. Without it guests have no CPU models.
	HostCPU cpumodel.Probe
	// MemoryGuard protects guest memory on a host. Without it the host's settings are neither changed nor checked.
	MemoryGuard *memguard.Guard
	// notifySocket is that of the service manager; "": the environment names it.
	notifySocket string
}

// RunHost runs the daemon of a host until ctx ends. It returns nil after a clean end; guests go on.
func (p Program) RunHost(ctx context.Context, cfg *config.Config) error {
	return p.run(ctx, cfg, pki.RoleHost)
}

// RunWitness runs the daemon of a witness until ctx ends: a voter that runs no guest.
func (p Program) RunWitness(ctx context.Context, cfg *config.Config) error {
	p.HostCPU, p.MemoryGuard = nil, nil
	return p.run(ctx, cfg, pki.RoleWitness)
}

// A daemon that has run for longer than anewAtOnce is opened anew at once, another one after anewPause: it may end as soon again.
const (
	anewAtOnce = time.Minute
	anewPause  = time.Second
	// barredPause is how long a member that may be a copy waits until it asks the others once more whether it may take part.
	barredPause = 3 * time.Second
	// tooOldPause is longer, because each attempt joins the cluster and is logged.
	tooOldPause = time.Minute
)

func (p Program) run(ctx context.Context, cfg *config.Config, role pki.Role) error {
	log, err := logging.New(cfg.Log.Level, logging.Stderr())
	if err != nil {
		return err
	}
	log = logging.Thin(log)
	defer func() { _ = log.Sync() }()
	defer zap.RedirectStdLog(log)() // what libraries say where they were given no log
	manager := newManager(cmp.Or(p.notifySocket, os.Getenv("NOTIFY_SOCKET")), log)
	defer manager.started()
	var waits error // for what it has to wait until it may take part
	for {
		begun := time.Now()
		err = p.runOnce(ctx, cfg, role, waits, manager, log)
		waits = nil
		if isApart(err) {
			if ctx.Err() != nil { // its stop has not failed, whether the word came a moment before or after it
				log.Warn("this machine is not active in its cluster", zap.Error(err))
				return nil
			}
			if err := p.standApart(ctx, cfg, role, err, manager, log); err != nil || ctx.Err() != nil {
				return err
			}
			if !throttle.Sleep(ctx, anewPause) {
				return nil
			}
			continue
		}
		barred := errors.Is(err, consensus.ErrCopied) || errors.Is(err, consensus.ErrMoved) || errors.Is(err, consensus.ErrPeerTooOld)
		if barred && ctx.Err() != nil {
			return nil // it was told to end while it waited, and has nothing to end
		}
		if !barred && !errors.Is(err, consensus.ErrStalled) && !errors.Is(err, consensus.ErrReverted) || ctx.Err() != nil {
			return err
		}
		log.Warn("the daemon is restarting; guests keep running", zap.Error(err))
		wait := anewPause
		switch {
		case barred:
			if wait = barredPause; errors.Is(err, consensus.ErrPeerTooOld) {
				wait = tooOldPause
			}
			manager.ready(err.Error())
		case time.Since(begun) > anewAtOnce:
			continue
		}
		pause := func() { throttle.Sleep(ctx, wait) }
		if !barred {
			pause()
		} else if waits = err; p.saying(cfg, role, waits, log, pause) != nil {
			pause()
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// runOnce runs the daemon until ctx ends, or until it can't go on. An error that wraps consensus.ErrStalled or ErrReverted
// says that a new one can, ErrCopied, ErrMoved or ErrPeerTooOld that a later one may. waits is what such a later one may still have to wait for; nil: nothing is known.
func (p Program) runOnce(ctx context.Context, cfg *config.Config, role pki.Role, waits error, manager *manager, log *zap.Logger) (err error) {
	for _, dir := range []string{cfg.StateDir, cfg.GuestsDir(), cfg.RunDir} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("create the daemon's directories: %w", advise(err))
		}
	}
	// The socket first: another daemon in the same run_dir is found out before anything is touched.
	var d *daemon.Daemon
	open := func() { d, err = daemon.OpenWithGuard(cfg, role, p.Version, p.HostCPU, p.MemoryGuard, log) }
	if waits != nil {
		if failed := p.saying(cfg, role, waits, log, open); failed != nil || err != nil {
			return errors.Join(advise(err), failed)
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
		return errors.Join(advise(err), l.Close())
	}
	api := api.Serve(l, d, log.Named("api"))
	if cfg.APIAddress != "" {
		remote, err := console.ListenTLS(cfg.APIAddress, d.Identity(), log.Named("api"))
		if err != nil {
			return errors.Join(err, api.Close(), d.Close())
		}
		api.Mount(web.New(api, func() (all []web.Member) {
			for _, door := range api.Endpoints() {
				all = append(all, web.Member{Name: door.Name, URL: "https://" + door.Address})
			}
			return all
		}))
		api.ServeAlso(remote) // nobody asks for a page before there are any
	}
	api.Announce(cfg.PageAddress(), cfg.ClusterAddress)
	manager.ready("")
	select {
	case <-ctx.Done():
		defer manager.ends()()
		d.Evacuation().Leave()
		log.Info("daemon is stopping; guests keep running")
	case err = <-d.GivenUp(): // the machine has no place in the cluster any more, and the daemon stays to say so
	case err = <-d.Stalled():
	}
	return errors.Join(err, api.Close(), d.Close())
}

// advise adds what to do about an error of the file system.
func advise(err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: run it as root, or as the owner of state_dir and run_dir", err)
	case durable.NoRoom(err):
		return fmt.Errorf("%w: free up disk space there and try again", err)
	case errors.Is(err, syscall.EROFS), errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w: state_dir and run_dir must be directories that can be written", err)
	}
	return err
}

// InitResult tells what Init has made.
type InitResult struct {
	ClusterID     string `json:"cluster_id"`
	CAFingerprint string `json:"ca_fingerprint"` // SHA-256 of the CA's certificate, hexadecimal
	// SealKey is the public key with which this machine signs its logs. Auditors note it.
	SealKey string `json:"seal_key"`
}

// Init makes a new cluster with cfg's machine as its first host: the CA, the machine's certificate,
// the gossip key. It refuses where a cluster is already. No daemon needs to run, and none is started.
func Init(cfg *config.Config) (*InitResult, error) {
	if cfg.ReplicationAddress == "" {
		return nil, fmt.Errorf("%w: replication_address is not set: a host needs it for checkpoint streams", config.ErrInvalid)
	}
	c, fingerprint, err := pki.Found(cfg.PKIDir(), cfg.Name)
	if err != nil {
		return nil, advise(err)
	}
	return &InitResult{ClusterID: c.ID, CAFingerprint: fingerprint, SealKey: sealKey(cfg, c)}, nil
}

// sealKey makes the key of a new member; "": that has failed. The machine is a member all the same, and its daemon tries again and says what is wrong.
func sealKey(cfg *config.Config, c *pki.Cluster) string {
	key, err := cosign.OpenKey(cfg.PKIDir(), c.ID, cfg.Name)
	if err != nil {
		return ""
	}
	return key.String()
}

// JoinResult tells what Join has been given.
type JoinResult struct {
	ClusterID string `json:"cluster_id"`
	Role      string `json:"role"`   // "host" or "witness": the token decides
	Issuer    string `json:"issuer"` // the host that let it in
	// Former is where the old state of a machine lies that was a member before.
	Former string `json:"former,omitempty"`
	// SealKey is as in InitResult.
	SealKey string `json:"seal_key"`
}

// Join takes cfg's machine into the cluster of the token, which `pollux token` has issued on a running
// host for a machine of this name. Afterwards the daemon can be started; it enters the cluster's Raft
// configuration by itself. A machine whose membership was ended joins as a new one, and one whose certificate has ended gets another: their
// daemons may run, and go on by themselves.
func Join(ctx context.Context, cfg *config.Config, token string) (*JoinResult, error) {
	var former string
	var c *pki.Cluster
	var issuer string
	var err error
	if errors.Is(consensus.Removed(cfg.RaftDir()), consensus.ErrRemoved) {
		c, issuer, former, err = joinAgain(ctx, cfg, token)
	} else {
		c, issuer, err = pki.Join(ctx, cfg.PKIDir(), cfg.Name, token)
	}
	if err != nil {
		return nil, advise(err)
	}
	return &JoinResult{ClusterID: c.ID, Role: string(c.Role), Issuer: issuer, Former: former, SealKey: sealKey(cfg, c)}, nil
}
