package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A machine that joins under the name of a member replaces it. That is how a destroyed machine is replaced, and it must
// not happen to a live one. So this is checked when the token is issued, and again when it is used.

const (
	// LivenessTimeout limits the time to determine that a member is dead. Gossip needs some seconds for one that has
	// only just died.
	LivenessTimeout      = 7 * time.Second
	livenessPollInterval = 200 * time.Millisecond
)

// CheckToken returns an error if a machine can't get a token.
func (m *Members) CheckToken(ctx context.Context, name string) error {
	if err := m.deps.Issuer.Ready(); err != nil {
		return fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	return m.checkNameFree(ctx, name)
}

// Token issues a token with which a machine can join.
func (m *Members) Token(ctx context.Context, name string, role pki.Role, valid time.Duration, operator string) (pki.Token, time.Time, error) {
	if err := m.CheckToken(ctx, name); err != nil {
		return pki.Token{}, time.Time{}, err
	}
	if err := m.deps.Operators.Record(ctx, operator, "", "issue a join token", map[string]any{"name": name, "role": string(role), "valid_seconds": valid.Seconds()}); err != nil {
		return pki.Token{}, time.Time{}, err
	}
	return m.deps.Issuer.Issue(name, role, m.deps.Address, valid)
}

// checkNameFree returns an error if a live member has the name.
func (m *Members) checkNameFree(ctx context.Context, name string) error {
	if name == m.deps.Host {
		return fmt.Errorf("%w: %s is this host", errdefs.ErrRefused, name)
	}
	ctx, cancel := context.WithTimeout(ctx, LivenessTimeout)
	defer cancel()
	how := "is responding"
	for {
		all := m.deps.Others()
		i := slices.IndexFunc(all, func(s pki.Seed) bool { return s.Name == name })
		if i < 0 {
			return nil
		}
		if m.isAlive(ctx, all[i]) {
			break
		}
		if m.deps.Gossip.State(name) != gossip.Alive {
			return nil
		}
		if !throttle.Sleep(ctx, livenessPollInterval) {
			how = "is reachable from other members"
			break
		}
	}
	return fmt.Errorf("%w: %s is a member and %s; another machine would replace it. Remove it first: `pollux member remove %s`, or `pollux member replace %s NEW` for a host with another name",
		errdefs.ErrRefused, name, how, textfmt.Shell(name), textfmt.Shell(name))
}

// isAlive reports whether a member accepts a connection, even if it does not respond.
func (m *Members) isAlive(ctx context.Context, s pki.Seed) bool {
	ctx, cancel := context.WithTimeout(ctx, peers.ResponseTimeout)
	defer cancel()
	return !errors.Is(m.deps.Client.Query(ctx, rpc.At(s.Name, s.ClusterAddress), "host", struct{}{}, &peers.HostInfo{}), rpc.ErrNotSent)
}

// Admit logs that a machine is admitted, before it gets its certificate. An error refuses it.
func (m *Members) Admit(ctx context.Context, name string, role pki.Role) error {
	if err := m.checkNameFree(ctx, name); errors.Is(err, errdefs.ErrRefused) {
		return fmt.Errorf("%w: %w", pki.ErrTaken, err)
	} else if err != nil {
		return err
	}
	return m.deps.Events.Append(ctx, audit.Event{Kind: audit.Membership, Actor: "daemon", Detail: map[string]any{"member": name, "role": string(role), "state": "let in by its token"}})
}
