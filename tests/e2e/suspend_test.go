package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// sleeper is a guest that is suspended again and again, with a client that stays connected.
type sleeper struct {
	t     *testing.T
	stage *demo.Stage
	name  string
	conn  *lincheck.Conn
}

// runOnWitness runs a command through the witness, which stays on.
func (s *sleeper) runOnWitness(verb string, more ...string) (string, error) {
	return s.stage.Node("w").Command(s.t.Context(), "", append([]string{"guest", verb, s.name}, more...)...)
}

func (s *sleeper) must(wantText, verb string, more ...string) {
	s.t.Helper()
	if out, err := s.runOnWitness(verb, more...); err != nil || !strings.Contains(out, wantText) {
		s.t.Fatalf("%s %v does not print %q: %v\n%s", verb, more, wantText, err, out)
	}
}

func (s *sleeper) refused(wantText, verb string, more ...string) {
	s.t.Helper()
	if out, err := s.runOnWitness(verb, more...); err == nil || !strings.Contains(out+err.Error(), wantText) {
		s.t.Fatalf("%s %v is not refused with %q: %v\n%s", verb, more, wantText, err, out)
	}
}

func (s *sleeper) ask(cmdArgs ...string) lincheck.Reply {
	s.t.Helper()
	r, err := s.conn.Do(cmdArgs...)
	if err != nil || r.Type == lincheck.ErrorReply {
		s.t.Fatalf("%v: %+v, %v", cmdArgs, r, err)
	}
	return r
}

// learn gives the guest something for its disk, and something that it has only in its memory: the name of the connection.
func (s *sleeper) learn(word string) {
	s.t.Helper()
	s.ask("SET", "key", word)
	s.ask("CLIENT", "SETNAME", word)
}

func (s *sleeper) knows(word string) {
	s.t.Helper()
	if name, value := s.ask("CLIENT", "GETNAME").Text, s.ask("GET", "key").Text; name != word || value != word {
		s.t.Fatalf("the guest has %q in its memory and %q on its disk, not %q", name, value, word)
	}
}

// busy has the guest write to its disk without a pause, so that requests are in flight when it stands still. What is returned sees that it has gone on
// with that, and ends it.
func (s *sleeper) busy() (goesOn func()) {
	s.t.Helper()
	s.ask("LEDGER.SYNC", "4096")
	return func() {
		s.t.Helper()
		resumed := s.ask("LEDGER.SYNCED").Number
		for end := time.Now().Add(time.Minute); s.ask("LEDGER.SYNCED").Number < resumed+2; {
			if time.Now().After(end) {
				s.t.Fatal("the guest waits for a request to its disk")
			}
		}
		s.ask("LEDGER.SYNC", "0")
	}
}

func (s *sleeper) await(what string, wanted func(*console.Guest) bool) *console.Guest {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	g, err := s.stage.AwaitGuest(ctx, what, wanted)
	if err != nil {
		s.t.Fatal(err)
	}
	return g
}

func (s *sleeper) protected() *console.Guest {
	s.t.Helper()
	return s.await("the guest was protected", func(g *console.Guest) bool { return g.State == "protected" })
}

func (s *sleeper) file(host, name string) string {
	return filepath.Join(s.stage.Lab.Dir, host, "state", "guests", s.name, name)
}

// images are the files with saved memory anywhere on a host.
func (s *sleeper) images(host string) []string {
	all, _ := filepath.Glob(filepath.Join(s.stage.Lab.Dir, host, "state", "*", "*", "memory-*"))
	return all
}

func (s *sleeper) noImages(hosts ...string) {
	s.t.Helper()
	for _, host := range hosts {
		for end := time.Now().Add(time.Minute); len(s.images(host)) > 0; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				s.t.Fatalf("%s keeps %v", host, s.images(host))
			}
		}
	}
}

func (s *sleeper) power(host string, on bool) {
	s.t.Helper()
	s.stage.Ignore(host, !on)
	do := s.stage.Node(host).PowerOff
	if on {
		do = s.stage.Node(host).Start
	}
	if err := do(); err != nil {
		s.t.Fatal(err)
	}
}

// ownFileSystem moves the guest's directory on a host that is off to a file system of its own, as `cp -a` does. The
// returned function resizes it to have that much free space.
func (s *sleeper) ownFileSystem(host string) (setFreeSpace func(bytes uint64)) {
	s.t.Helper()
	check := func(err error) {
		s.t.Helper()
		if err != nil {
			s.t.Fatal(err)
		}
	}
	dir, old := s.file(host, ""), filepath.Join(s.stage.Lab.Dir, "moved")
	check(os.Rename(dir, old))
	check(os.Remove(filepath.Join(old, "journal"))) // it is empty, and large
	check(os.Mkdir(dir, 0o700))
	check(unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1g"))
	s.t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	check(exec.Command("cp", "-a", old+"/.", dir).Run())
	files, err := os.ReadDir(old)
	check(err)
	for _, f := range files { // BusyBox's cp keeps whole seconds only, and the disks would count as changed
		info, err := f.Info()
		check(err)
		check(os.Chtimes(filepath.Join(dir, f.Name()), info.ModTime(), info.ModTime()))
	}
	return func(bytes uint64) {
		var st unix.Statfs_t
		check(unix.Statfs(dir, &st))
		check(unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", (st.Blocks-st.Bfree)*uint64(st.Bsize)+bytes)))
	}
}

func TestSuspend(t *testing.T) {
	if !session(t) {
		return
	}
	s := &sleeper{t: t, stage: newStage(t)}
	g := s.protected()
	s.name, s.conn = g.Name, connect(t, s.stage)
	first, second := g.Primary, g.Replica
	plugIn(t, s.stage, g) // its saved state has devices that it was not booted with

	t.Log("both hosts are switched off and on, and the one that was the replica resumes the guest")
	s.learn("one")
	goesOn := s.busy()
	asked := time.Now()
	before := s.ask("LEDGER.TIME").Number
	answered := time.Now()
	s.must("suspended, term", "suspend")
	for _, host := range []string{first, second} {
		if len(s.images(host)) != 1 {
			t.Fatalf("%s has %v", host, s.images(host))
		}
		if info, err := os.Stat(s.images(host)[0]); err != nil || info.Mode().Perm() != 0o600 || uint64(info.Size()) > g.Spec.MemoryBytes/2 {
			t.Errorf("the image on %s: %+v, %v", host, info, err)
		}
	}
	s.refused("suspended already", "suspend")
	s.refused("discard its memory", "set", "--disk-size", "0=1T")
	s.refused("discard-memory", "start", "--host", second, "--accept-loss", "all", "--yes")
	if out, err := s.stage.Node(first).Command(t.Context(), "", "disk", "import", s.file(second, "disk0.raw"), s.file(first, "disk0.raw"), "--force"); err == nil || !strings.Contains(out+err.Error(), "suspended guest") {
		t.Fatalf("a disk is imported under the saved memory: %v\n%s", err, out)
	}
	if out, err := s.stage.Node(first).Command(t.Context(), "", "disk", "resize", s.file(first, "disk0.raw"), "1T"); err == nil || !strings.Contains(out+err.Error(), "suspended guest") {
		t.Fatalf("a disk is resized under the saved memory: %v\n%s", err, out)
	}
	s.power(first, false)
	s.power(second, false)
	setFreeSpace := s.ownFileSystem(second)
	s.power(first, true)
	s.power(second, true)
	if err := s.stage.AwaitVoters(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.must("its memory is saved on a and b", "status")
	s.must("primary "+second, "resume", "--host", second)
	least := time.Since(answered)
	passed := time.Duration(s.ask("LEDGER.TIME").Number-before) * time.Microsecond
	// The guest has measured the rate of its own clock, and on a busy host not well.
	if most := time.Since(asked); passed < least/2 || passed > 2*most {
		t.Errorf("%v have passed for the guest, and between %v and %v for the world", passed, least, most)
	}
	s.knows("one")
	goesOn()
	s.protected()
	s.noImages(first, second)

	t.Log("the image of the host that ran the guest is damaged, and a start resumes it on the other one")
	s.learn("two")
	s.must("suspended, term", "suspend")
	image := s.images(second)[0]
	b, err := os.ReadFile(image)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := os.WriteFile(image, b, 0o600); err != nil {
		t.Fatal(err)
	}
	s.must("primary "+first, "start")
	s.knows("two")
	s.protected()

	t.Log("it goes back to a snapshot with its memory, which its replica has given")
	s.goesBack(second)

	t.Log("a failover goes before a snapshot")
	s.takenOverMeanwhile()

	t.Log("the primary's host dies while it writes the image, and does not come back")
	s.learn("three")
	commandErr := make(chan error, 1)
	go func() { _, err := s.runOnWitness("suspend", "--no-wait"); commandErr <- err }()
	for end := time.Now().Add(time.Minute); len(s.images(first)) == 0; time.Sleep(100 * time.Microsecond) {
		if time.Now().After(end) {
			t.Fatal("no image is written")
		}
	}
	s.power(first, false)
	t.Logf("it had come to this: %v", s.images(first))
	<-commandErr // its answer may have died with the host
	s.await("the replica had saved it", func(g *console.Guest) bool { return g.Assignment.Suspended.Has(second) })
	s.must("primary "+second, "resume")
	s.knows("three")

	t.Log("without a replica it is suspended on its one host, if there is space, and keeps its memory when that runs out after all")
	s.learn("four")
	setFreeSpace(g.Spec.MemoryBytes / 2)
	s.refused("free up disk space there", "suspend")
	s.knows("four")
	setFreeSpace(4 * g.Spec.MemoryBytes)
	pid := s.await("the guest ran alone", func(g *console.Guest) bool { return g.State == "solo" && len(g.Processes) == 1 }).Processes[0].PID
	signal := func(sig unix.Signal) {
		if err := s.stage.Node(second).Signal(pid, sig); err != nil {
			t.Fatal(err)
		}
	}
	signal(unix.SIGSTOP)
	s.must("", "suspend", "--no-wait")
	setFreeSpace(8 << 10)
	signal(unix.SIGCONT)
	s.await("the guest waited for space", func(g *console.Guest) bool { return strings.Contains(g.Detail, "no disk space") })
	setFreeSpace(4 * g.Spec.MemoryBytes)
	s.await("the guest was suspended", func(g *console.Guest) bool { return g.Detail == "its memory is saved on "+second })
	s.must("primary "+second, "resume")
	goesOn = s.busy()
	s.must("its memory is saved on "+second+")", "suspend")
	s.must("primary "+second, "resume")
	s.knows("four")
	goesOn()

	t.Log("it goes back to a snapshot for which it has stood still")
	s.goesBackAlone(second)
	s.learn("four")

	t.Log("its disk is written to meanwhile: the memory is lost, and the guest boots only on request")
	s.must("suspended, term", "suspend")
	disk, err := os.OpenFile(s.file(second, "disk0.raw"), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := disk.WriteAt([]byte{0}, int64(g.Spec.Disks[0].SizeBytes)-1); err != nil || disk.Close() != nil {
		t.Fatal(err)
	}
	s.refused("disk 0 was changed", "resume")
	s.must("its memory is lost", "status")
	s.refused("not suspended", "resume")
	boots := func() {
		t.Helper()
		s.must("primary "+second, "start")
		s.conn = connect(t, s.stage)
		if value := s.ask("GET", "key").Text; value != "four" {
			t.Fatalf("after a boot the guest has %q", value)
		}
	}
	boots()

	t.Log("the ledger obeys its power button, and keeps its data")
	if out, err := s.runOnWitness("stop", "--timeout", "1m"); err != nil || strings.Contains(out, "force") {
		t.Fatalf("stop: %v\n%s", err, out)
	}
	boots()

	t.Log("its memory is discarded on request, and goes when the guest is deleted")
	s.must("suspended, term", "suspend")
	s.must("suspended, term", "stop")
	s.must("stopped, term", "discard-memory", "--yes")
	s.noImages(second)
	boots()
	s.must("suspended, term", "suspend")
	s.must("deleted", "delete", "--yes")
	s.noImages(second)
}
