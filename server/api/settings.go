package api

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Settings is the table of guest settings. Each entry yields an operation, a flag of `guest create`, `guest import` and
// `guest set`, a command of its own, a form of the console and a row in docs/guests.md. After a change, run `go test
// ./server/api -run Generated -update`.
var Settings = []*Setting{
	setting[console.SetModeRequest, raftstate.OutputMode]{
		Setting: Setting{Flag: "mode", Type: "mode",
			Help: "replication mode: checkpoints, lockstep (the replica also runs while that lowers latency, which uses CPUs on its host), or mirror (disks only: a failover restarts the guest)",
			Details: `  checkpoints      hold each response until the replica has acknowledged it
  lockstep         also run the replica while that lowers latency, and
                   release a response as soon as both have produced it
  always-lockstep  use lockstep even if it is slower, for benchmarks and tests
  mirror           replicate only the disks; if its host is lost, the guest
                   restarts on the other one, without memory and connections

--dry-run shows how many CPUs lockstep uses. "pollux guest status" shows the latency it saves. After a change from mirror, "pollux guest protect" waits until the memory is copied.`,
			Form: SettingForm{Title: "Replication mode", Group: ProtectionSettings, Field: "mode", Label: "Mode",
				Notice: "In lockstep %[1]s also runs on its replica's host while that lowers latency, and uses as much CPU time there as on the primary. " +
					"With always-lockstep it does so even if that is slower. With mirror only its disks are replicated, and a failover restarts it."}},
		event: "set-mode", key: "mode", noun: "the mode", summary: "Set the replication mode",
		text: oneOf(raftstate.CheckOutputMode, raftstate.OutputModes()...), send: (*console.Client).SetMode, warnings: modeWarnings,
		get:   func(s raftstate.Spec) raftstate.OutputMode { return s.Mode.Named() },
		value: func(q *console.SetModeRequest) *raftstate.OutputMode { return &q.Mode },
		command: func(m raftstate.OutputMode) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetMode, Mode: m}
		},
		check: func(_ *call, m raftstate.OutputMode) error {
			if m == "" {
				return console.Errorf(console.CodeInvalid, "mode is missing: %s, %s or %s", raftstate.Checkpoints, raftstate.Lockstep, raftstate.Mirror)
			}
			return nil
		},
	}.declare(),
	setting[console.SetSlowRequest, slowPolicy]{
		Setting: Setting{Flag: "on-slow-replica", Type: "policy",
			Help: "action when the replica can't keep up: throttle (slow the guest down), mirror=TIME (after that long, temporarily replicate only the disks), or drop=TIME (continue temporarily unprotected)",
			Form: SettingForm{Title: "Slow replica timeout", Group: ProtectionSettings, Field: "policy", Label: "Policy", Help: "throttle, mirror=TIME or drop=TIME, such as mirror=10s",
				Notice: "With throttle, %[1]s always waits for a slow replica. Otherwise, after this time, it is temporarily only mirrored (mirror) or unprotected (drop)."}},
		event: "set-slow", key: "drop_replica_ms", noun: "the slow replica timeout", summary: "Set what happens when the replica can't keep up",
		text: slowText, send: (*console.Client).SetSlow, get: slowPolicyOf,
		record: recordSlow, phrase: "[ to {mirror_after_ms:ms}, with a fallback to mirror mode]",
		value: func(q *console.SetSlowRequest) *slowPolicy { return q },
		command: func(p slowPolicy) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetSlow, DropReplicaMS: p.DropReplicaMS, MirrorAfterMS: p.MirrorAfterMS}
		},
	}.declare(),
	setting[console.SetRestartDelayRequest, uint32]{
		Setting: Setting{Flag: "restart-delay", Type: "time",
			Help:    "time a mirror waits for a silent primary before it restarts the guest: 1s to 24h, or default (10s)",
			Details: "A primary that stalls for less keeps the guest and its connections. There is no delay if its process is known to have exited, or while the guest is fault tolerant.",
			Form: SettingForm{Title: "Mirror restart delay", Group: ProtectionSettings, Field: "seconds", Label: "Seconds", Zero: "the default of 10 seconds",
				Notice: "While %[1]s is mirrored, it restarts on its mirror once its host has been silent for this time."}},
		event: "set-restart-delay", key: "restart_delay_ms", noun: "the restart delay", summary: "Set how long a mirror waits for a silent primary",
		text: durationText("default", "", "specify default, or a time between 1s and 24h, like 30s"), form: numberText(1000), send: (*console.Client).SetRestartDelay,
		get:   func(s raftstate.Spec) uint32 { return s.RestartDelayMS },
		value: func(q *console.SetRestartDelayRequest) *uint32 { return &q.RestartDelayMS },
		command: func(ms uint32) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetRestartDelay, RestartDelayMS: ms}
		},
	}.declare(),
	setting[console.SetStartAfterRequest, []string]{
		Setting: Setting{Flag: "start-after", Type: ListType,
			Help:    "guests that must be running before this one starts: comma-separated names, or none",
			Details: "The order applies when guests start together, such as after a power failure. When their hosts shut down, they stop in reverse order. At most 16 guests can be listed; unknown names and cycles are refused.",
			Form: SettingForm{Title: "Start order", Group: LifecycleSettings, Field: "start_after", Label: "Start after", Help: "Comma-separated guest names",
				Notice: "%[1]s starts after these guests, and stops before them."}},
		event: "set-start-after", key: "start_after", noun: "the start dependencies", summary: "Set the guests that start before this one",
		text: namesText, form: namesField, send: (*console.Client).SetStartAfter,
		get:   func(s raftstate.Spec) []string { return s.StartAfter },
		value: func(q *console.SetStartAfterRequest) *[]string { return &q.StartAfter },
		command: func(others []string) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetAfter, StartAfter: others}
		},
		check: func(c *call, others []string) error { return invalid(c.Register.CheckStartAfter(c.name, others)) },
	}.declare(),
	setting[console.SetStopRequest, uint32]{
		Setting: Setting{Flag: "stop-timeout", Type: "time",
			Help:    "time to wait for a graceful shutdown before forcing the guest off: 1s to 24h, or default (the host's setting)",
			Details: `It applies to "pollux guest stop", to a host shutdown, and to a stop that is in progress.`,
			Form: SettingForm{Title: "Shutdown timeout", Group: LifecycleSettings, Field: "seconds", Label: "Seconds", Zero: "the host's default",
				Notice: "%[1]s is forced off if it has not shut down within this time."}},
		event: "set-stop", key: "stop_ms", noun: "the shutdown timeout", summary: "Set the shutdown timeout",
		text: durationText("default", "", "specify default, or a time between 1s and 24h, like 5m"), form: numberText(1000), send: (*console.Client).SetStop,
		get:     func(s raftstate.Spec) uint32 { return s.StopMS },
		value:   func(q *console.SetStopRequest) *uint32 { return &q.StopMS },
		command: func(ms uint32) raftstate.Command { return raftstate.Command{Kind: raftstate.SetStop, StopMS: ms} },
	}.declare(),
	setting[console.SetPanicRequest, raftstate.PanicPolicy]{
		Setting: Setting{Flag: "on-panic", Type: "string",
			Help: "action when the guest crashes, panics or its watchdog expires: restart, stop or keep (pause it for a dump)",
			Form: SettingForm{Title: "After a crash", Group: LifecycleSettings, Field: "on_panic", Label: "What happens",
				Notice: "When the kernel of %[1]s crashes, the guest is restarted, stopped, or paused for a dump."}},
		event: "set-panic", key: "on_panic", noun: "the crash action", summary: "Set what happens when a guest crashes",
		text: oneOf(raftstate.CheckPanic, "restart", "stop", "keep"), send: (*console.Client).SetPanic,
		get:   func(s raftstate.Spec) raftstate.PanicPolicy { return s.OnPanic },
		value: func(q *console.SetPanicRequest) *raftstate.PanicPolicy { return &q.OnPanic },
		command: func(p raftstate.PanicPolicy) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetPanic, OnPanic: p}
		},
	}.declare(),
	setting[console.SetPoweroffRequest, raftstate.PoweroffPolicy]{
		Setting: Setting{Flag: "on-poweroff", Type: "string",
			Help:    "action when the guest powers itself off: stop (with an alarm) or restart",
			Details: "A guest that an operator has stopped stays off either way.",
			Form: SettingForm{Title: "After a power-off", Group: LifecycleSettings, Field: "on_poweroff", Label: "What happens",
				Notice: "When %[1]s powers itself off, it stays off with an alarm, or is started again."}},
		event: "set-poweroff", key: "on_poweroff", noun: "the power-off action", summary: "Set what happens when a guest powers itself off",
		text: oneOf(raftstate.CheckPoweroff, "stop", "restart"), send: (*console.Client).SetPoweroff,
		get:   func(s raftstate.Spec) raftstate.PoweroffPolicy { return s.OnPoweroff.Named() },
		value: func(q *console.SetPoweroffRequest) *raftstate.PoweroffPolicy { return &q.OnPoweroff },
		command: func(p raftstate.PoweroffPolicy) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetPoweroff, OnPoweroff: p}
		},
	}.declare(),
	setting[console.SetSwitchControlRequest, bool]{
		Setting: Setting{Flag: "switch-control", Type: "string",
			Help:    "whether the guest's NICs may send switch control frames, like spanning tree and LACP: on or off",
			Details: `Use "on" for a guest that acts as a bridge or switch, if its hosts' switch ports allow it: otherwise such a frame can disable the port. switch-control in --net of "pollux guest create" allows it for one NIC.`,
			Form: SettingForm{Title: "Switch control frames", Group: HardwareSettings, Field: "frames", Label: "Control frames",
				Notice: "Spanning tree, LACP and similar frames from %[1]s are forwarded or dropped. A switch that receives them may disable the host's port."}},
		event: "set-switch-control", key: "switch_control", noun: "the switch control", summary: "Allow or block a guest's switch control frames",
		text: boolText("on", "off"), form: boolText("leave the guest", "are dropped"), send: (*console.Client).SetSwitchControl,
		get: func(s raftstate.Spec) bool {
			return slices.ContainsFunc(s.Nets, func(n raftstate.NetSpec) bool { return n.SwitchControl })
		},
		value: func(q *console.SetSwitchControlRequest) *bool { return &q.SwitchControl },
		command: func(on bool) raftstate.Command {
			return raftstate.Command{Kind: raftstate.SetSwitch, SwitchControl: on}
		},
		check: func(c *call, _ bool) error {
			if len(c.before.Spec.Nets) == 0 {
				return console.Errorf(console.CodeRefused, "guest %s has no NIC", c.name)
			}
			return nil
		},
	}.declare(),
}

// modeWarnings returns warnings about the cost of a guest's mode, or that it has no benefit.
func modeWarnings(s raftstate.Spec) []string {
	switch {
	case s.Mode == raftstate.Mirror:
		return []string{"in mirror mode a failover restarts the guest: it keeps its disks, and loses its memory and connections"}
	case !s.Mode.RunsReplica():
		return nil
	case len(s.Nets) == 0:
		return []string{"the guest has no NIC, so lockstep gains nothing"}
	}
	all := []string{fmt.Sprintf("in lockstep the guest also runs on its replica's host, and uses as much CPU time there as on the primary: up to %d CPUs. "+
		"It falls back to checkpoints while that host needs them for its own guests", s.CPUs)}
	if s.Mode == raftstate.AlwaysLockstep {
		all = append(all, "with always-lockstep it stays in lockstep even if that makes it slower")
	}
	return all
}
