package api

import (
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// slowPolicy is the value of on-slow-replica. Only the request's two timeouts are used.
type slowPolicy = console.SetSlowRequest

func slowPolicyOf(s raftstate.Spec) slowPolicy {
	return slowPolicy{DropReplicaMS: s.DropReplicaMS, MirrorAfterMS: s.MirrorAfterMS}
}

const slowHint = "specify throttle, or mirror= or drop= and a time between 1s and 24h, like drop=10s"

var (
	dropText, mirrorText = durationText("throttle", "drop=", slowHint), durationText("throttle", "mirror=", slowHint)

	slowText = syntax[slowPolicy]{values: "throttle|mirror=TIME|drop=TIME", format: func(p slowPolicy) string {
		if p.MirrorAfterMS != 0 {
			return mirrorText.format(p.MirrorAfterMS)
		}
		return dropText.format(p.DropReplicaMS)
	}, parse: func(text string) (p slowPolicy, err error) {
		if p.MirrorAfterMS, err = mirrorText.parse(text); err != nil {
			p.DropReplicaMS, err = dropText.parse(text)
		}
		return p, err
	}}
)

// recordSlow logs the timeout that is set under its own key.
func recordSlow(change *guests.Setting, p slowPolicy) {
	if change.Value = p.DropReplicaMS; p.MirrorAfterMS != 0 {
		change.Key, change.Value = "mirror_after_ms", p.MirrorAfterMS
	}
	change.Before = func(s raftstate.Spec) any {
		if s.MirrorAfterMS != 0 {
			return mirrorText.format(s.MirrorAfterMS)
		}
		return s.DropReplicaMS
	}
}
