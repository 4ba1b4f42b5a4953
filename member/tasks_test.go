package member

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
)

// task waits until this member lists a task whose text begins so in a state.
func (m *machine) task(text string, state tasks.State, also ...func(console.Task) bool) (found console.Task) {
	m.t.Helper()
	var like []console.Task
	defer func() {
		if m.t.Failed() {
			m.t.Logf("tasks to %s: %+v", text, like)
		}
	}()
	m.eventually("a task to "+text+" is "+string(state), func() bool {
		all, err := m.client.Tasks(m.t.Context(), console.TasksQuery{Limit: 1000})
		if err != nil {
			return false
		}
		like = slices.DeleteFunc(all.Tasks, func(t console.Task) bool { return !strings.HasPrefix(t.Text, text) })
		return slices.ContainsFunc(like, func(t console.Task) bool {
			found = t
			return t.State == state && (len(also) == 0 || also[0](t))
		})
	})
	return found
}

// user makes one, and returns his client of this member.
func (m *machine) user(name string, role auth.Role) *console.Client {
	m.t.Helper()
	u, err := m.client.AddUser(m.t.Context(), console.AddUserRequest{Name: name, Role: role})
	if err != nil {
		m.t.Fatal(err)
	}
	c, err := console.NewUserClient(m.cfg.Name+"@"+m.cfg.APIAddress, u.Token)
	if err != nil {
		m.t.Fatal(err)
	}
	return c
}

// Each member lists the operations that the others have accepted, and can stop them. None keeps running after its
// member has exited.
func TestTasks(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	ctx := t.Context()
	slow := spec()
	slow.Cmdline = "slow" // it never shuts down
	w.make("g", slow, protectedBy("a", "b"))
	b.sees("it knows of its replica", protectedBy("a", "b"))
	otto, audrey := a.user("otto", auth.Operator), a.user("audrey", auth.Auditor)
	if _, err := a.user("vera", auth.Viewer).Tasks(ctx, console.TasksQuery{}); !isCode(err, console.CodeForbidden) {
		t.Errorf("a viewer asks: %v", err)
	}

	dirs, err := os.MkdirTemp("/var/tmp", "pollux-tasks") // no host lets people write into a file system of its own, as the test's is
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dirs) })
	dir := filepath.Join(dirs, "to")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dirs, holdsBackups+"b"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Backup(ctx, "g", console.BackupRequest{Directory: dir, Operator: "ada"}); err != nil {
		t.Fatal(err)
	}
	backup := a.task("back up g", tasks.Running, func(t console.Task) bool { return t.Percent != nil && t.Order != "" })
	if backup.By != "ada" || backup.Member != "w" || backup.Host != "b" || *backup.Percent != 25 {
		t.Errorf("%+v", backup)
	}
	if _, err := audrey.StopTask(ctx, backup.ID, console.StopTaskRequest{}); !isCode(err, console.CodeForbidden) {
		t.Errorf("an auditor stops it: %v", err)
	}
	if _, err := otto.StopTask(ctx, backup.ID, console.StopTaskRequest{}); err != nil {
		t.Fatal(err)
	}
	a.sees("the backup is given up", func(g *console.Guest) bool { return process(g, "b").Status.Backup.Error == "stopped" })
	b.task("back up g", tasks.Stopped, func(t console.Task) bool { return t.ID == backup.ID && t.Detail == "by user:otto" })
	b.task("stop the backup of g", tasks.Done, func(t console.Task) bool { return t.By == "user:otto" })

	w.does(w.client.Snapshot(ctx, "g", console.SnapshotRequest{Snapshot: "one", Operator: "ada"}))
	snapshot := a.task("create a snapshot one of g", tasks.Done)
	_, err = otto.StopTask(ctx, snapshot.ID, console.StopTaskRequest{})
	requireError(t, "a stop of what is over", err, console.CodeRefused, "its state is done")

	// The witness, in a process of its own, accepts an operation that waits for the guest, and is killed.
	w.make("other", spec(), protectedBy("a", "b"))
	log, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	w.stop()
	w.inOwnProcess("witness", log)
	w.start()
	w.catchesUp()
	var waiting sync.WaitGroup
	both, long := []string{"g", "other"}, console.Wait{WaitSeconds: limit.Seconds()}
	waiting.Go(func() {
		w.client.OrderSeveral(ctx, console.SeveralRequest{Order: "stop", Guests: both, Confirm: both, Wait: long})
	})
	const several = "run a command on several guests: stop g, other"
	a.task(several, tasks.Running, func(t console.Task) bool { return t.Percent != nil && *t.Percent == 50 })
	_, err = otto.StopTask(ctx, a.task("stop g", tasks.Running).ID, console.StopTaskRequest{})
	requireError(t, "a stop of a stop", err, console.CodeRefused, "can't be stopped: it is already committed")
	w.stop()
	waiting.Wait()
	for _, text := range []string{several, "stop g"} {
		a.task(text, tasks.Unknown, func(t console.Task) bool { return t.Detail == "w accepted the request and is not responding" })
	}
	w.start()
	b.task(several, tasks.Unknown, func(t console.Task) bool { return strings.Contains(t.Detail, "is no longer working on it") })
}

// openTasks waits until exactly the tasks with these text prefixes are open, each cancellable or with a reason why not.
func (m *machine) openTasks(texts ...string) {
	m.t.Helper()
	for _, text := range texts {
		m.task(text, tasks.Running, func(t console.Task) bool { return (t.Stop == nil) != (t.Unstoppable == "") })
	}
	m.eventually("no other task is open", func() bool {
		all, err := m.client.Tasks(m.t.Context(), console.TasksQuery{Open: true})
		return err == nil && len(all.Tasks) == len(texts)
	})
}

// cancels stops a running task, and waits until it has ended as stopped.
func (m *machine) cancels(text string) {
	m.t.Helper()
	id := m.task(text, tasks.Running, func(t console.Task) bool { return t.Stop != nil }).ID
	if _, err := m.client.StopTask(m.t.Context(), id, console.StopTaskRequest{Operator: "eve"}); err != nil {
		m.t.Fatal(err)
	}
	m.task(text, tasks.Stopped, func(t console.Task) bool { return t.ID == id && t.Detail == "by eve" })
}

func TestTasksOfMoves(t *testing.T) {
	t.Parallel()
	a, b, w, _ := quartet(t)
	ctx, ok, noWait := t.Context(), (&planned{T: t}).ok, console.Wait{WaitSeconds: -1}
	s := spec()
	s.Cmdline, s.Nets = "stays", nil
	w.make("g", s, protectedBy("a", "b"))
	moves := func(g *console.Guest) bool { return g.Move != nil }
	stays := func(g *console.Guest) bool {
		return g.Move == nil && slices.Equal(g.Spec.Hosts, s.Hosts) && g.Replica == "b"
	}
	toC := console.SetHostsRequest{Hosts: []string{"a", "c"}, Wait: noWait}

	ok(w.client.SetHosts(ctx, "g", toC))
	a.sees("the replica moves", moves)
	a.openTasks("set the hosts")
	a.cancels("set the hosts")
	w.sees("it has its previous hosts", stays)

	var replacing sync.WaitGroup
	t.Cleanup(replacing.Wait)
	replacing.Go(func() {
		if r, err := w.client.ReplaceMember(ctx, "b", console.ReplaceMemberRequest{By: "c", Confirm: "b"}); err != nil || r.Removed {
			t.Errorf("a cancelled replacement: %+v, %v", r, err)
		}
	})
	a.openTasks("replace the member b", "move the replica of g to c")
	a.cancels("replace the member b")
	replacing.Wait()
	ok(a.client.StopTask(ctx, a.task("move the replica", tasks.Running).ID, console.StopTaskRequest{}))
	w.sees("it has its previous hosts", stays)

	ok(w.client.Maintain(ctx, "a", console.MaintenanceRequest{On: true, Wait: noWait}))
	b.knows("a", "is in maintenance", func(m console.Member) bool { return m.Maintenance != nil })
	b.openTasks("begin the maintenance of a")
	b.cancels("begin the maintenance of a")

	// A stop supersedes the switchover, and completes the move: there is no replica left to keep.
	ok(w.client.Switchover(ctx, "g", console.SwitchoverRequest{Wait: noWait}))
	ok(w.client.SetHosts(ctx, "g", toC))
	a.openTasks("switch over g from a to b", "set the hosts")
	id := a.task("set the hosts", tasks.Running).ID
	ok(w.client.Stop(ctx, "g", console.StopRequest{Wait: noWait}))
	a.task("stop g", tasks.Done)
	a.task("switch over g from a to b", tasks.Stopped)
	a.task("set the hosts", tasks.Done, func(t console.Task) bool { return t.ID == id })
	a.openTasks()
}

func TestTasksOfBackups(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	ctx, w := t.Context(), p.w
	manual := func(name string) string {
		dir := filepath.Join(p.dir, name)
		p.ok(nil, os.Mkdir(dir, 0o700))
		p.ok(w.client.Backup(ctx, "g", console.BackupRequest{Directory: dir}))
		return "back up g to " + dir
	}
	p.hold("b", true)
	p.run()
	p.copies("b")
	w.openTasks("back up g")
	w.cancels("back up g")
	w.openTasks()

	p.hold("b", false)
	w.task(manual("full"), tasks.Failed, func(t console.Task) bool { return strings.Contains(t.Detail, "no space left") })
	w.openTasks()

	p.hold("b", true)
	lost := manual("lost")
	p.copies("b")
	p.b.stop()
	w.task(lost, tasks.Unknown, func(t console.Task) bool { return t.Detail == "b is not responding" })

	// A planned backup of a stopped guest also runs as a disk job. Its outcome outlasts the daemon.
	p.b.start()
	w.halts("g")
	p.run()
	done := w.task("back up g", tasks.Done)
	host := map[string]*machine{"a": p.a, "b": p.b}[done.Host]
	host.stop()
	host.start()
	w.task("back up g", tasks.Done, func(t console.Task) bool { return t.ID == done.ID && t.Began.Equal(done.Began) })
	all, err := w.client.Tasks(ctx, console.TasksQuery{})
	p.ok(nil, err)
	if backups := slices.DeleteFunc(all.Tasks, func(t console.Task) bool { return t.What != "backup" }); len(backups) != 4 {
		t.Errorf("four backups are listed as %+v", backups)
	}
}

func TestCancelOneOfTwoBackups(t *testing.T) {
	t.Parallel()
	p := newPlanned(t)
	for _, host := range []string{"a", "b"} {
		p.hold(host, true)
		dir := filepath.Join(p.dir, host)
		p.ok(nil, os.Mkdir(dir, 0o700))
		p.ok(p.w.client.Backup(t.Context(), "g", console.BackupRequest{Directory: dir, Host: host}))
		p.w.task("back up g to "+dir, tasks.Running, func(t console.Task) bool { return t.Percent != nil })
	}
	p.w.cancels("back up g to " + filepath.Join(p.dir, "b"))
	p.w.openTasks("back up g to " + filepath.Join(p.dir, "a"))
}
