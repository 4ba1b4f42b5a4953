package monitor

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// FramesCall is the name of the RPC that requests test frames from a host.
const FramesCall = "test-frames"

const framesInterval = 2 * time.Second

// AnswerFrames handles FramesCall.
func (l *Monitor) AnswerFrames(_ context.Context, from pki.Peer, body []byte) (any, error) {
	var q sensors.FrameRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	return l.networks.Peers.Answer(from.Name, q)
}

func (l *Monitor) askFrames(ctx context.Context, peer string, q sensors.FrameRequest) (reply sensors.FrameReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, peers.ResponseTimeout)
	defer cancel()
	err = l.deps.Peers.Ask(ctx, peer, FramesCall, q, &reply)
	return reply, err
}

// testPeers exchanges test frames until the daemon ends, and logs each failure and recovery.
func (l *Monitor) testPeers() {
	ctx, test := l.deps.Tasks.Context(), l.networks.Peers
	defer test.Close()
	logged, failing := "", map[[2]string]bool{}
	for ctx.Err() == nil {
		if err := test.Round(ctx, l.askFrames, func() { throttle.Sleep(ctx, framesInterval) }); err != nil && err.Error() != logged {
			logged = err.Error()
			l.deps.Log.Error("cannot exchange test frames", zap.Error(err))
		}
		for network, results := range test.Results() {
			for peer, r := range results {
				switch key := [2]string{network, peer}; {
				case r.Fails() && !failing[key]:
					failing[key] = true
					l.deps.Records.Note(audit.Fault, "", 0, map[string]any{"what": "test frames are lost", "network": network, "reason": r.Text(network, l.deps.Config.Name, peer)})
				case r == diagnosis.Reachable && failing[key]:
					delete(failing, key)
					l.deps.Records.Note(audit.Heal, "", 0, map[string]any{"what": "test frames pass again", "network": network, "reason": peer + " is reachable in the network " + network})
				}
			}
		}
	}
}
