package member

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// outcomes is an answer in one line: each guest with its error's code, or with where it runs.
func outcomes(s *console.Several, err error) string {
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, g := range s.Guests {
		if g.Error != nil {
			g.Primary = string(g.Error.Code)
		}
		all = append(all, fmt.Sprintf("%s:%s", g.Guest, g.Primary))
	}
	return strings.Join(all, " ")
}

func TestSeveralGuests(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	ctx, otto := t.Context(), w.user("otto", auth.Operator)
	app, alone := spec(), spec()
	app.StartAfter, app.Cmdline, alone.Hosts = []string{"db"}, "slow", []string{"a"} // app never shuts down
	w.make("db", spec(), protectedBy("a", "b"))
	w.make("app", app, protectedBy("a", "b"))
	w.make("alone", alone, func(g *console.Guest) bool { return g.Mode == raftstate.Solo })
	for _, name := range []string{"app", "db"} {
		if _, err := otto.SetLabels(ctx, name, console.LabelsRequest{AddTags: []string{"ehr"}}); err != nil {
			t.Fatal(err)
		}
	}
	gives := func(q console.SeveralRequest, want string) {
		t.Helper()
		if got := outcomes(otto.OrderSeveral(ctx, q)); !strings.Contains(got, want) {
			t.Fatalf("%+v: %s, want %s", q, got, want)
		}
	}
	move := console.SeveralRequest{Order: "switchover", Guests: []string{"db", "typo", "alone", "app", "db"}, Host: "b", DryRun: true}
	gives(move, "alone:unprotected app:a db:a typo:no_such_guest")
	move.DryRun = false
	for range 2 { // the second time they are there already
		gives(move, "alone:unprotected app:b db:b typo:no_such_guest")
	}
	a.task("run a command on several guests: switchover", tasks.Failed, func(t console.Task) bool { return t.Detail == "not done for 2 of 4 guests" })
	a.task("switch over db from a to b", tasks.Done, func(t console.Task) bool { return t.By == "user:otto" })

	gives(console.SeveralRequest{Order: "stop", Tag: "none"}, "no guest has the tag none")
	gives(console.SeveralRequest{Order: "delete", Tag: "ehr"}, "several guests are protect, reboot, reset, resume, start, stop")
	gives(console.SeveralRequest{Order: "stop", Tag: "ehr", Confirm: []string{"app"}}, ", confirm with their names: app, db")

	// The database waits for its application to end. Meanwhile a user at another member stops the operation.
	answer := make(chan string, 1)
	stop := console.SeveralRequest{Order: "stop", Tag: "ehr", Confirm: []string{"db", "app"}, Wait: console.Wait{WaitSeconds: -1}}
	go func() { answer <- outcomes(otto.OrderSeveral(ctx, stop)) }()
	b.finds("app", "shuts down", func(g *console.Guest) bool { return g.State == "stopping" })
	if _, err := b.client.StopTask(ctx, b.task("run a command on several guests: stop", tasks.Running).ID, console.StopTaskRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.client.Stop(ctx, "app", console.StopRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	if got := <-answer; got != "app: db:refused" {
		t.Errorf("an operation that was stopped: %s", got)
	}
	a.task("run a command on several guests: stop", tasks.Stopped)
	if db, err := w.client.Guest(ctx, "db"); err != nil || db.Desired != raftstate.DesiredRunning {
		t.Fatalf("%+v %v", db, err)
	}
	stop.WaitSeconds = 0
	gives(stop, "app: db:")
	b.finds("db", "has ended", func(g *console.Guest) bool { return g.State == "stopped" && len(g.Processes) == 0 })

	// Started alone, the application would not wait.
	if s, err := otto.OrderSeveral(ctx, console.SeveralRequest{Order: "start", Tag: "ehr", Wait: console.Wait{WaitSeconds: -1}}); err != nil || s.Failure() != nil {
		t.Fatal(outcomes(s, err))
	}
	a.task("start db", tasks.Done)
	a.task("start app", tasks.Running, func(t console.Task) bool { return strings.Contains(t.Detail, "it starts after db") })
}
