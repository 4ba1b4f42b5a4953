package sim

import (
	"maps"
	"slices"
	"time"
)

// Outage is how long a host of an incident is without power, or a process stands still.
const Outage = 2 * time.Second

// incidents happen to a protected guest, whose primary is p and whose replica is r. The product's drivers live through the same in tests/pair.
var incidents = map[string]func(p, r *process){
	"nothing":                        func(_, _ *process) {},
	"connections are reset":          func(p, _ *process) { (&activeFault{w: p.w}).reset() },
	"the primary is killed":          func(p, _ *process) { p.die(false) },
	"the replica is killed":          func(_, r *process) { r.die(false) },
	"the primary's host loses power": func(p, _ *process) { p.host.powerLoss(Outage) },
	"the replica's host loses power": func(_, r *process) { r.host.powerLoss(Outage) },
	"the primary stands still":       func(p, _ *process) { p.freeze(Outage) },
	"the replica stands still":       func(_, r *process) { r.freeze(Outage) },
	"a switchover is requested":      func(p, _ *process) { p.engine.requestSwitchover() },
	"the primary has a fault":        func(p, _ *process) { p.engine.fault("a fault") },
	"the replica is shed":            func(p, _ *process) { p.engine.shed("on request") },
	"the guest switches itself off":  func(p, _ *process) { p.powerOff() },
	"the guest is killed":            func(p, _ *process) { p.engine.kill() },
	"a page of the primary's is damaged": func(p, _ *process) {
		p.machine.memory.bad, p.machine.memory.holds[0] = 1, rot
		p.engine.damaged(0, true)
	},
	"a page of the replica's is damaged": func(_, r *process) {
		r.side.image.memory.bad, r.side.image.memory.holds[0] = 1, rot
		r.side.losePage(0)
	},
}

// Incidents are their names.
func Incidents() []string { return slices.Sorted(maps.Keys(incidents)) }

// Live has the models live through an incident, and nothing else go wrong. begins is called before it; it ends when the guest is protected again.
func Live(incident string, seed uint64, begins func()) error {
	w := NewWorld(Plan{Seed: seed, Guests: 1, Calm: calmAll &^ calmStages}, nil, false)
	w.hostile = false
	w.settle()
	begins()
	a := w.guests[0].truth()
	incidents[incident](w.processes[a.Primary], w.processes[a.Replica])
	w.until(w.now + Outage)
	w.settle()
	if w.failed != nil {
		return w.failed
	}
	return nil
}
