package availability

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
)

func event(minute int, host, kind string, detail ...string) Event {
	e := Event{At: at(minute), Host: host, Kind: kind, Term: uint64(minute), Detail: map[string]any{}}
	for i := 0; i+1 < len(detail); i += 2 {
		if detail[i] == "by" {
			e.Actor = detail[i+1]
			continue
		}
		e.Detail[detail[i]] = detail[i+1]
	}
	return e
}

func TestStories(t *testing.T) {
	ran := []Stretch{{From: at(0), To: at(100), Observation: Observation{Primary: "a", Replica: "b"}}}
	protected := health.Health{State: health.Protected}
	for name, c := range map[string]struct {
		events []Event
		now    health.Health
		want   string
	}{
		"a host is lost": {
			[]Event{event(5, "a", kindStart), event(100, "b", kindFailover, "epoch", "7"), event(6, "a", kindProtect, "replica", "b/01")},
			health.Health{State: health.Solo, Reasons: []health.Reason{{Code: health.HostSilent, Host: "a", Text: "the daemon of a is not responding", Remedy: "switch it on"}}},
			`On 2026-12-01 01:40:00 UTC guest g failed over from host a to host b.
			The guest paused briefly and kept its memory, disks and open connections.
			A quorum of the cluster's voters decided this automatically.
			It runs on host b without protection: the daemon of a is not responding.
			Action needed: switch it on.`,
		},
		"and comes back": {
			[]Event{event(100, "b", kindFailover), event(110, "b", kindProtect, "replica", "a/02")}, protected,
			`On 2026-12-01 01:40:00 UTC guest g failed over from host a to host b.
			The guest paused briefly and kept its memory, disks and open connections.
			A quorum of the cluster's voters decided this automatically.
			It is protected since 2026-12-01 01:50:00 UTC: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"a host gives up": {
			[]Event{event(100, "a", kindSurrender, "reason", "a disk has failed", "to", "b/01"), event(100, "b", kindFailover)}, health.Health{State: health.Syncing},
			`On 2026-12-01 01:40:00 UTC host a could no longer run guest g (a disk has failed), and the guest failed over to host b.
			The guest paused briefly and kept its memory, disks and open connections.
			A quorum of the cluster's voters decided this automatically.
			It runs on host b, and its replica is synchronizing: it can't fail over until that is done.
			Wait for it to finish.`,
		},
		"a host gives up, and its clock is late": {
			[]Event{event(100, "b", kindFailover), {At: at(101), Host: "a", Kind: kindSurrender, Term: 100, Detail: map[string]any{"reason": "a disk has failed"}}}, health.Health{State: health.Stopped},
			`On 2026-12-01 01:40:00 UTC host a could no longer run guest g (a disk has failed), and the guest failed over to host b.
			The guest paused briefly and kept its memory, disks and open connections.
			A quorum of the cluster's voters decided this automatically.
			It is stopped, as requested.`,
		},
		"after a power cut": {
			[]Event{event(100, "b", kindStart)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was started on host b.
			Pollux did this automatically, because the guest is meant to run.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"a reboot": {
			[]Event{event(98, "w", kindOperation, "what", "reboot", "by", "user:jane"), event(99, "b", kindStop), event(100, "b", kindStart)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was started on host b.
			user:jane requested this at 2026-12-01 01:38:00 UTC.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"an automatic start after a reboot": {
			[]Event{event(96, "w", kindOperation, "what", "reboot", "by", "user:jane"), event(97, "b", kindStop), event(98, "b", kindStart), event(99, "b", kindStop), event(100, "b", kindStart)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was started on host b.
			Pollux did this automatically, because the guest is meant to run.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"an operation": {
			[]Event{event(99, "w", kindOperation, "what", "switchover", "by", "user:jane"), event(100, "a", kindSwitchover, "role", "replica", "to", "b/1"), event(100, "b", kindSwitchover)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was switched over to host b from host a.
			The guest paused briefly and kept its memory, disks and open connections.
			user:jane requested this at 2026-12-01 01:39:00 UTC.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"a host gives the guest away": {
			[]Event{event(99, "a", kindFault, "what", "the guest is better off on its replica's host", "to", "b", "reason", "a has lost its network lan"), event(100, "b", kindSwitchover)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was switched over to host b from host a.
			The guest paused briefly and kept its memory, disks and open connections.
			Host a initiated this. Its reason: a has lost its network lan.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"for maintenance that is over": {
			[]Event{event(99, "a", kindRoleChange, "what", "switchover", "to", "b", "reason", "a is in maintenance, by root; once it is done: `pollux host maintenance off a`"), event(100, "b", kindSwitchover)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was switched over to host b from host a.
			The guest paused briefly and kept its memory, disks and open connections.
			Host a initiated this. Its reason: a is in maintenance, by root.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"an operation that a member has forwarded": {
			[]Event{event(99, "w", kindOperation, "what", "start", "by", "member:b", "operator", "root"), event(100, "a", kindStart)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was started on host a.
			root requested this at 2026-12-01 01:39:00 UTC.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"an old operation explains nothing": {
			[]Event{event(50, "w", kindOperation, "what", "switchover", "by", "user:jane"), event(100, "b", kindSwitchover)}, protected,
			`On 2026-12-01 01:40:00 UTC guest g was switched over to host b from host a.
			The guest paused briefly and kept its memory, disks and open connections.
			Pollux did this automatically: the event log has no request for it.
			It is protected: it runs on host b, and host a holds its replica.
			No action is needed.`,
		},
		"the replica is lost": {
			[]Event{event(100, "b", kindGoSolo, "without", "a/01", "reason", "the stream was closed")}, health.Health{State: health.Down, Detail: "nobody runs it."},
			`On 2026-12-01 01:40:00 UTC host b, where guest g runs, lost the guest's replica on host a: the stream was closed.
			The guest continued and lost nothing, but could no longer fail over.
			A quorum of the cluster's voters decided this automatically.
			Now it is down: nobody runs it.`,
		},
		"stopped": {
			[]Event{event(99, "b", kindOperation, "what", "stop", "by", "root"), event(100, "b", kindStop, "reason", "the guest asked for power-off")}, health.Health{State: health.Stopped},
			`On 2026-12-01 01:40:00 UTC guest g stopped on host b: the guest asked for power-off.
			root requested this at 2026-12-01 01:39:00 UTC.
			It is stopped, as requested.`,
		},
		"nothing is known": {nil, health.Health{State: health.Stopped}, `No reachable member has recorded a change of guest g.
			It is stopped, as requested.`},
	} {
		got := Explain(StoryInput{Guest: "g", Primary: "b", Replica: "a", Now: c.now, Events: c.events, Before: ran, Location: time.UTC})
		if text := strings.Join(got.Sentences, "\n"); text != strings.ReplaceAll(c.want, "\t", "") {
			t.Errorf("%s:\n%s", name, text)
		}
	}
}

func TestMarks(t *testing.T) {
	var got []string
	for _, m := range Marks([]Event{
		event(9, "b", kindFailover), event(1, "a", kindStart), event(2, "a", kindProtect, "replica", "b/01"), event(3, "a", kindSwitchover, "role", "replica"), event(3, "b", kindSwitchover),
		event(4, "b", kindGoSolo, "without", "a/02"), event(5, "b", kindReset, "reason", "the guest asked for it"), event(6, "b", kindOperation, "what", "stop"), event(7, "b", kindStop, "reason", "power-off"),
	}) {
		got = append(got, m.Text)
	}
	want := "started on a, protected: b holds its replica, switched over to b, continues without its replica on a, rebooted: the guest asked for it, stopped: power-off, failed over to b"
	if strings.Join(got, ", ") != want {
		t.Errorf("%s", strings.Join(got, ", "))
	}
}
