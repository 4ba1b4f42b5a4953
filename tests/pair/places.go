package pair

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// places has an operator remove a host from the guest, and add it back after a while with whatever copy it has then.
// The removal is rejected if no other host has what this one holds.
func (w *world) places(i incident) {
	fewer := slices.DeleteFunc(slices.Clone(w.names), func(name string) bool { return name == i.host })
	for range 10 {
		a := w.assignment()
		if p := w.process(a.Primary); a.Mode == raftstate.Protected && a.Replica.Host == i.host && p != nil && !p.dead() && !p.frozen() && p.roles.Engine() != nil {
			p.roles.Engine().Release()
		} else if v, _ := w.commit(raftstate.Command{Kind: raftstate.SetHosts, Guest: guestName, Term: a.Term, Hosts: fewer}, nil); v.Applied {
			w.count("guests leave a host")
			break
		}
		w.sleep(silence / 4)
	}
	w.later(i.long, func() {
		for a := w.assignment(); len(a.Spec.Hosts) < len(w.names) && !w.broken(); a = w.assignment() {
			w.commit(raftstate.Command{Kind: raftstate.SetHosts, Guest: guestName, Term: a.Term, Hosts: w.names}, nil)
			w.sleep(silence / 4)
		}
	})
}
