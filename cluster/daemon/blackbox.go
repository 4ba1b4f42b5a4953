package daemon

import (
	"path/filepath"
	"slices"

	"github.com/pollux-ha/pollux/cluster/incident/blackbox"
)

func (d *Daemon) newBlackBox() *blackbox.Recorder {
	return blackbox.New(blackbox.Deps{
		Name: d.name, Log: d.log, Records: d.records, Events: d.events, Processes: d.processNames,
		Proc: "/proc", File: filepath.Join(d.cfg.StateDir, "measurements.json"),
		Votes:    func() bool { return !d.isHost() || slices.Contains(d.node.VoterNames(), d.name) },
		Isolated: func() bool { return !d.node.HasLeader() },
	})
}

func (d *Daemon) beginBlackBox() {
	d.tasks.Go(func() { d.blackBox.Run(d.ctx) })
	if d.isHost() {
		adopted := d.processNames()
		d.tasks.Go(func() { d.blackBox.Measure(d.ctx, adopted) })
	}
}

func (d *Daemon) processNames() (names []string) {
	for _, p := range d.supervisors.Processes() {
		names = append(names, p.ProcessID.String())
	}
	return names
}
