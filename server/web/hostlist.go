package web

import (
	"fmt"

	"github.com/pollux-ha/pollux/console"
)

// hostRow is a member in the list of hosts.
type hostRow struct {
	machine
	Load                loadRow
	Primaries, Replicas int
}

func viewHosts(v *pageRequest) (*view, error) {
	machines, err := v.machines()
	if err != nil {
		return nil, err
	}
	st, err := v.status()
	if err != nil {
		return nil, err
	}
	primaries, replicas, loads := map[string]int{}, map[string]int{}, map[string]loadRow{}
	for _, g := range st.Guests {
		primaries[g.Primary] += b2i(!g.Down())
		replicas[g.Replica]++
	}
	load, _ := cachedHistory[console.Load](v, "/load?") // the list works without it
	for _, h := range load.Hosts {
		loads[h.Name] = loadRow{values: h.Values}
	}
	var rows []hostRow
	silent, maintained := 0, 0
	for _, m := range machines {
		rows = append(rows, hostRow{m, loads[m.Name], primaries[m.Name], replicas[m.Name]})
		silent, maintained = silent+b2i(!m.Responds()), maintained+b2i(m.Maintenance != nil)
	}
	o := &view{Heading: count(len(rows), "member is", "members are") + " online", Tone: toneOK, Body: rows}
	o.Lead = fmt.Sprintf("%d of %d voters are reachable; quorum requires %d.", st.Quorum.Reachable, st.Quorum.Voters, st.Quorum.Needed)
	if silent > 0 {
		o.Heading, o.Tone = count(silent, "member is", "members are")+" not responding", toneWarning
	}
	if maintained > 0 {
		o.Heading, o.Tone = fmt.Sprintf("%s, and %s in maintenance", o.Heading, count(maintained, "is", "are")), toneWarning
	}
	return o, nil
}
