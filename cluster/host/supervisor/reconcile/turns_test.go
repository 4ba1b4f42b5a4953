package reconcile

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestSynchronizationsTakeTurns(t *testing.T) {
	after := map[string][]string{"app": {"db"}, "db": {"dns"}}
	for name, c := range map[string]struct {
		change func(app, db *Syncing)
		waits  string
	}{
		"start order":         {func(_, _ *Syncing) {}, "app"},
		"disks before memory": {func(app, _ *Syncing) { app.Stage = ipc.StageDisks }, "db"},
		"a switchover first":  {func(app, db *Syncing) { app.Switchover, db.Stage = true, ipc.StageDisks }, "db"},
		"another host":        {func(app, _ *Syncing) { app.To = "c" }, ""},
		"no progress":         {func(_, db *Syncing) { db.TakesTurn = false }, ""},
	} {
		memory := ipc.Sync{Stage: ipc.StageMemory, To: "b", TakesTurn: true}
		all := []Syncing{{Guest: "app", Sync: memory}, {Guest: "db", Sync: memory}}
		c.change(&all[0], &all[1])
		for _, s := range all {
			if got := AwaitsTurn(s.Guest, all, func(g string) []string { return after[g] }); got != (s.Guest == c.waits) {
				t.Errorf("%s: %s waits: %t", name, s.Guest, got)
			}
		}
	}
}
