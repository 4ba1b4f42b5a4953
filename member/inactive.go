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

// A machine is inactive if it was removed, revoked or given up, or if its certificate has expired. Its daemon then
// takes no part in the cluster. It keeps running, so that `pollux status` can show the reason, and restarts once the
// machine has rejoined.

// rejoinPollInterval is how often an inactive daemon checks whether its machine has rejoined.
const rejoinPollInterval = time.Second

// isInactive reports whether a daemon's error means that its machine is inactive.
func isInactive(err error) bool {
	return errors.Is(err, consensus.ErrRemoved) || errors.Is(err, pki.ErrExpired)
}

// checkActive returns an error if the local state shows that this machine is inactive. It returns nil if there is no
// cluster.
func checkActive(cfg *config.Config) error {
	if err := consensus.StoredRemoval(cfg.RaftDir()); err != nil {
		return err
	}
	if _, err := pki.Load(cfg.PKIDir()); errors.Is(err, pki.ErrExpired) {
		return err
	}
	return nil
}

// rejoinAdvice returns the reason why the machine is inactive, with the remedy.
func rejoinAdvice(cfg *config.Config, role pki.Role, why error) string {
	join := fmt.Sprintf("issue a token on the host that has the CA's key (`pollux token %s --role %s`), and use it here (`pollux join --token-file FILE`)", textfmt.Shell(cfg.Name), textfmt.Shell(string(role)))
	if errors.Is(why, pki.ErrExpired) {
		return fmt.Sprintf("%v. If the clock is wrong, set it. If not, %s: nothing else changes", why, join)
	}
	return fmt.Sprintf("%v. It runs no guest and has no vote. To add it again, %s. Its old state, including guest disks, is then moved aside: check whether it has data that the others lack", why, join)
}

// waitUntilActive serves the reason why this machine is inactive, until it is active again or ctx is done.
func (p Program) waitUntilActive(ctx context.Context, cfg *config.Config, role pki.Role, why error, manager *manager, log *zap.Logger) error {
	if errors.Is(why, pki.ErrExpired) {
		err := pki.ReissueExpired(cfg.PKIDir())
		if err == nil {
			log.Warn("this machine's certificate had expired; it has the CA's key, and has signed a new one", zap.Error(why))
			return nil
		}
		if !errors.Is(err, pki.ErrNoIssuer) {
			log.Error("sign another certificate with the CA's key", zap.Error(err))
		}
	}
	text := rejoinAdvice(cfg, role, why)
	log.Error("this machine is not active in its cluster", zap.String("why", text))
	api, err := p.serveInactive(cfg, role, text, log)
	if err != nil {
		return errors.Join(why, err)
	}
	manager.ready(text)
	t := time.NewTicker(rejoinPollInterval)
	defer t.Stop()
	for checkActive(cfg) != nil {
		select {
		case <-ctx.Done():
			defer manager.stopping()()
			return api.Close()
		case <-t.C:
		}
	}
	log.Info("this machine may be a cluster member again; the daemon is restarting")
	return api.Close()
}

// serveInactive serves a status that shows `pollux status` why this machine is inactive.
func (p Program) serveInactive(cfg *config.Config, role pki.Role, text string, log *zap.Logger) (*console.Apart, error) {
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

// serveReasonDuring calls do while serving the reason why this machine is waiting. If the socket can't be opened, it
// returns an error without calling do.
func (p Program) serveReasonDuring(cfg *config.Config, role pki.Role, why error, log *zap.Logger, do func()) error {
	api, err := p.serveInactive(cfg, role, why.Error(), log)
	if err != nil {
		return err
	}
	do()
	_ = api.Close() // no longer needed
	return nil
}

const (
	joiningDir = "pki.joining" // new certificates, until the old ones are moved aside
	formerDir  = "former"      // state of a previous membership
)

// joinAgain rejoins a removed machine as a new member, without any of its old state.
func joinAgain(ctx context.Context, cfg *config.Config, token string) (c *pki.Cluster, issuer, former string, err error) {
	if err := checkMovable(cfg.GuestsDir(), cfg.StateDir); err != nil {
		return nil, "", "", err
	}
	fresh := filepath.Join(cfg.StateDir, joiningDir)
	if err := os.RemoveAll(fresh); err != nil { // left by an interrupted join
		return nil, "", "", fmt.Errorf("create the directory for new certificates: %w", err)
	}
	if c, issuer, err = pki.Join(ctx, fresh, cfg.Name, token); err != nil {
		return nil, "", "", err
	}
	if former, err = replaceMembership(cfg, fresh); err != nil {
		return nil, "", "", fmt.Errorf("the cluster has admitted this machine, but its old state can't be moved aside: %w; the token is used up: fix the cause, and join with a new one", err)
	}
	return c, issuer, former, nil
}

// replaceMembership moves the old state aside and installs the new certificates. The Raft directory records the
// removal, so it moves last: after an interruption, the next join repeats the work.
func replaceMembership(cfg *config.Config, fresh string) (former string, err error) {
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

// checkMovable returns an error if dir is a non-empty separate file system, which can't be renamed.
func checkMovable(dir, parent string) error {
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
