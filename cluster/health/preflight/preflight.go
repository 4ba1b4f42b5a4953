// Package preflight surveys hosts and measures the replication links between them, so that callers can decide whether
// they can protect guests.
//
// The daemon has one Preflight. The API calls Survey or MeasureLink, which call the other host's Answer and Listen over
// RPC.
package preflight

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/guests/cpumodel"
	"github.com/pollux-ha/pollux/cluster/host/inventory"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

const (
	surveyTimeout = 20 * time.Second
	clockTimeout  = 10 * time.Second
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config   *config.Config
	Role     pki.Role
	Version  string
	Identity *pki.Identity
	Log      *zap.Logger
	Tasks    *taskgroup.Group
	Node     *consensus.Node
	Peers    *peers.Client
	CPU      cpumodel.Local
}

// Preflight surveys this host, and asks other hosts to survey themselves.
type Preflight struct {
	deps Deps
	open atomic.Int32 // number of link measurements that other hosts are running against this one
}

// New returns a Preflight.
func New(p Deps) *Preflight { return &Preflight{deps: p} }

// surveyRequest is the body of the survey RPC.
type surveyRequest struct {
	Brief bool `json:"brief,omitempty"` // skip the slow measurements
}

// Brief returns a host's survey without measuring its disk or comparing its clock.
func (s *Preflight) Brief(ctx context.Context, host string) (hostinfo.Survey, error) {
	if host == s.deps.Config.Name {
		return s.localSurvey(ctx, true), nil
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	there := hostinfo.Survey{Host: host}
	err := s.ask(ctx, host, "survey", surveyRequest{Brief: true}, &there)
	return there, err
}

// Survey returns a host's survey, and compares its clock with this host's. clockOnly skips everything else.
func (s *Preflight) Survey(ctx context.Context, host string, clockOnly bool) (hostinfo.Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout+clockTimeout)
	defer cancel()
	there := hostinfo.Survey{Host: host}
	if host == s.deps.Config.Name {
		if clockOnly {
			return there, nil
		}
		return s.localSurvey(ctx, false), nil
	}
	if !clockOnly {
		if err := s.ask(ctx, host, "survey", surveyRequest{}, &there); err != nil {
			return there, err
		}
	}
	var err error
	there.Clock, err = inventory.Compare(ctx, func(ctx context.Context) (r inventory.Reading, err error) {
		return r, s.ask(ctx, host, "clock", struct{}{}, &r)
	})
	return there, err
}

// Answer handles another member's survey request.
func (s *Preflight) Answer(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q surveyRequest
	if len(body) > 0 {
		if err := json.Unmarshal(body, &q); err != nil {
			return nil, fmt.Errorf("read the request: %w", err)
		}
	}
	return s.localSurvey(ctx, q.Brief), nil
}

func (s *Preflight) localSurvey(ctx context.Context, brief bool) hostinfo.Survey {
	own := inventory.Collect(ctx, s.deps.Config, s.deps.Version, brief)
	own.NoGuests = s.deps.CPU.Problem()
	return own
}

// ask makes an RPC that older daemons may not support.
func (s *Preflight) ask(ctx context.Context, host, what string, in, out any) error {
	m, ok := s.deps.Node.Member(host)
	if !ok {
		return errdefs.NoMember(host)
	}
	err := s.deps.Peers.Ask(ctx, host, what, in, out)
	var remote *rpc.RPCError
	switch {
	case err == nil || errors.As(err, &remote):
		return err
	case m.Version != s.deps.Version:
		return fmt.Errorf("%w: %s runs version %s, this host %s: install the same version on both (%w)", errdefs.ErrUnreachable, host, m.Version, s.deps.Version, err)
	}
	return fmt.Errorf("%w: %w", errdefs.ErrUnreachable, err)
}
