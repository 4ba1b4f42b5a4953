package member

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
)

// A machine may have a cluster and no place in it: it was removed, revoked or given up, or its certificate has ended. Its daemon takes part in
// nothing then. It stays, so that `pollux status` can say why, and begins anew once the machine has joined again.

// apartEvery is how often such a daemon looks whether its machine has joined again.
const apartEvery = time.Second

// isApart says whether an error of a daemon means that its machine has no place in its cluster now.
func isApart(err error) bool {
	return errors.Is(err, consensus.ErrRemoved) || errors.Is(err, pki.ErrEnded)
}

// apart is why this machine has no place in its cluster, by what it keeps; nil: it has one, as far as it knows, or there is no cluster.
func apart(cfg *config.Config) error {
	if err := consensus.Removed(cfg.RaftDir()); err != nil {
		return err
	}
	if _, err := pki.Load(cfg.PKIDir()); errors.Is(err, pki.ErrEnded) {
		return err
	}
	return nil
}

// wayBack is what to do about it.
func wayBack(cfg *config.Config, role pki.Role, why error) string {
	join := fmt.Sprintf("issue a token on the host that has the CA's key (`pollux token %s --role %s`), and use it here (`pollux join --token-file FILE`)", textfmt.Shell(cfg.Name), textfmt.Shell(string(role)))
	if errors.Is(why, pki.ErrEnded) {
		return fmt.Sprintf("%v. If the clock is wrong, set it. If not, %s: nothing else changes", why, join)
	}
	return fmt.Sprintf("%v. It runs no guest and has no vote. To add it again, %s. Its old state, including guest disks, is then moved aside: check whether it has data that the others lack", why, join)
}

// standApart tells why this machine has no place in its cluster until it has one, or ctx ends.
func (p Program) standApart(ctx context.Context, cfg *config.Config, role pki.Role, why error, manager *manager, log *zap.Logger) error {
	if errors.Is(why, pki.ErrEnded) {
		err := pki.Revive(cfg.PKIDir())
		if err == nil {
			log.Warn("this machine's certificate had expired; it has the CA's key, and has signed a new one", zap.Error(why))
			return nil
		}
		if !errors.Is(err, pki.ErrNoIssuer) {
			log.Error("sign another certificate with the CA's key", zap.Error(err))
		}
	}
	text := wayBack(cfg, role, why)
	log.Error("this machine is not active in its cluster", zap.String("why", text))
	api, err := p.serveApart(cfg, role, text, log)
	if err != nil {
		return errors.Join(why, err)
	}
	manager.ready(text)
	t := time.NewTicker(apartEvery)
	defer t.Stop()
	for apart(cfg) != nil {
		select {
		case <-ctx.Done():
			defer manager.ends()()
			return api.Close()
		case <-t.C:
		}
	}
	log.Info("this machine may be a cluster member again; the daemon is restarting")
	return api.Close()
}

// serveApart has `pollux status` say why this machine takes no part in its cluster.
func (p Program) serveApart(cfg *config.Config, role pki.Role, text string, log *zap.Logger) (*console.Apart, error) {
	l, err := console.Listen(cfg.Socket())
	if err != nil {
		return nil, err
	}
	s := console.ClusterStatus{Host: cfg.Name, Role: string(role), Version: p.Version, Apart: text}
	if c, err := pki.LoadCluster(cfg.PKIDir()); err == nil {
		s.Cluster = c.ID
	}
	return console.ServeApart(l, s, log.Named("api")), nil
}

// saying does something while whoever asks is told what this machine waits for. An error says that the socket can't be had, and that nothing was done.
func (p Program) saying(cfg *config.Config, role pki.Role, why error, log *zap.Logger, do func()) error {
	api, err := p.serveApart(cfg, role, why.Error(), log)
	if err != nil {
		return err
	}
	do()
	_ = api.Close() // nobody needs it any more
	return nil
}

const (
	joiningDir = "pki.joining" // certificates of a new membership, until those of the old one are put aside
	formerDir  = "former"      // what a machine had as a member that it is no more
)

// joinAgain takes a machine back whose membership was ended: as a new one, with nothing of what it had.
func joinAgain(ctx context.Context, cfg *config.Config, token string) (c *pki.Cluster, issuer, former string, err error) {
	if err := movable(cfg.GuestsDir(), cfg.StateDir); err != nil {
		return nil, "", "", err
	}
	fresh := filepath.Join(cfg.StateDir, joiningDir)
	if err := os.RemoveAll(fresh); err != nil { // of a join that was cut off
		return nil, "", "", fmt.Errorf("create the directory for new certificates: %w", err)
	}
	if c, issuer, err = pki.Join(ctx, fresh, cfg.Name, token); err != nil {
		return nil, "", "", err
	}
	if former, err = putAside(cfg, fresh); err != nil {
		return nil, "", "", fmt.Errorf("the cluster has admitted this machine, but its old state can't be moved aside: %w; the token is used up: fix the cause, and join with a new one", err)
	}
	return c, issuer, former, nil
}

// putAside replaces a membership by a new one. The log's directory says that the old one has ended, so it goes last: whatever was cut off
// before is done again by the next join.
func putAside(cfg *config.Config, fresh string) (former string, err error) {
	former, err = durable.Unused(func(n int) string { return filepath.Join(cfg.StateDir, fmt.Sprintf("%s-%d", formerDir, n)) })
	if err == nil {
		err = durable.MkdirAll(former, 0o700)
	}
	if err != nil {
		return former, err
	}
	aside := func(path string) error {
		if err := durable.Rename(path, filepath.Join(former, filepath.Base(path))); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	for _, path := range []string{cfg.GuestsDir(), cfg.Contacts(), cfg.PKIDir()} {
		if err := aside(path); err != nil {
			return former, err
		}
	}
	if err := durable.Rename(fresh, cfg.PKIDir()); err != nil {
		return former, err
	}
	return former, aside(cfg.RaftDir())
}

// movable refuses a directory on a file system of its own: it can't be put aside.
func movable(dir, parent string) error {
	var in, out syscall.Stat_t
	if err := syscall.Lstat(dir, &in); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("inspect %s: %w", dir, err)
	}
	if err := syscall.Stat(parent, &out); err != nil {
		return fmt.Errorf("inspect %s: %w", parent, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) == 0 || in.Dev == out.Dev {
		return err
	}
	return fmt.Errorf("%s is a separate file system, so the old guest disks can't be moved aside: move its contents elsewhere, then join", dir)
}
