package member

import (
	"errors"
	"io"
	"slices"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Of three changes with the same revision, sent to three members at once, exactly one is applied.
func TestConcurrentHardwareChanges(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec()}); err != nil {
		t.Fatal(err)
	}
	members, results := []*machine{a, b, w}, make([]error, 3)
	var revision string
	for _, m := range members {
		revision = m.sees("the guest", func(*console.Guest) bool { return true }).HardwareRevision
	}
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			_, results[i] = m.client.SetHardware(t.Context(), "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{CPUs: 5 + i}, Revision: revision})
		})
	}
	all.Wait()
	winner := slices.Index(results, nil)
	for i, err := range results {
		if winner < 0 || i != winner && !isCode(err, console.CodeOutdated) {
			t.Fatal(results)
		}
	}
	a.sees("the winner's change", func(g *console.Guest) bool { return g.Spec.CPUs == 5+winner })

	for field, h := range map[string]raftstate.Hardware{
		"boot_disk": {BootDisk: new(3)}, "remove_cards": {RemoveCards: []int{4}}, "cards": {Cards: []raftstate.NICConnectionChange{{Card: 4}}},
		"cpus": {CPUs: 999}, "memory_bytes": {MemoryBytes: raftstate.MaxMemoryBytes}, "disks.0.size_bytes": {DiskBytes: []uint64{512}}, "disks.0.bus": {DiskBuses: []raftstate.Bus{"ide"}},
		"nets.0.mac": {AddCards: []raftstate.NetSpec{{MAC: "x", Bridge: "lan"}}}, "nets.0.bridge": {AddCards: []raftstate.NetSpec{{MAC: "02:00:00:00:00:01", Bridge: "absent"}}},
	} {
		_, err := w.client.SetHardware(t.Context(), "g", console.SetHardwareRequest{Hardware: h})
		if e, is := errors.AsType[*console.Error](err); !is || e.Field != field {
			t.Errorf("%s: %#v", field, err)
		}
	}
}

func TestAnUploadIsATask(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	body, feed := io.Pipe()
	defer feed.Close()
	result := make(chan error, 1)
	go func() {
		_, err := a.client.UploadImage(t.Context(), console.UploadImageRequest{Name: "x.raw", SizeBytes: 8 << 20}, body)
		result <- err
	}()
	feed.Write(make([]byte, 4<<20))
	var uploads []console.Task
	listed := func(states ...tasks.State) bool {
		all, err := w.client.Tasks(t.Context(), console.TasksQuery{})
		if err != nil {
			return false
		}
		uploads = slices.DeleteFunc(all.Tasks, func(k console.Task) bool { return k.What != "upload-image" })
		return slices.EqualFunc(uploads, states, func(k console.Task, s tasks.State) bool { return k.State == s })
	}
	defer func() { t.Logf("%+v", uploads) }()
	w.eventually("it is half done", func() bool { return listed(tasks.Running) && uploads[0].Percent != nil && *uploads[0].Percent == 50 })
	if _, err := w.client.StopTask(t.Context(), uploads[0].ID, console.StopTaskRequest{}); err != nil {
		t.Fatal(err)
	}
	go func() { feed.Write(make([]byte, 4<<20)); feed.Close() }()
	if err := <-result; err == nil || len(a.imageFiles()) > 0 {
		t.Fatal(err, a.imageFiles())
	}
	a.upload("x.raw", make([]byte, 1<<20))
	w.eventually("each upload is listed once", func() bool { return listed(tasks.Done, tasks.Stopped) })
}
