package released

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// fixtureDir is on a private tmpfs. Stored state names absolute paths and addresses, so the generator and the tests use the same ones.
const fixtureDir = "/srv/pollux"

// rigMachines are hosts a and b, their witness w, and s, the only host of a second site.
var rigMachines = []string{"a", "b", "w", "s"}

// fixtureRig runs bin/pollux on those machines, with fixtureDir as the working directory.
type fixtureRig struct {
	net      *testbed.Lab
	machines map[string]*testbed.Machine
	daemons  map[string]*testbed.Task
}

// newFixtureRig unpacks the tarball, if one is named. It starts no daemon.
func newFixtureRig(t *testing.T, tarball string) *fixtureRig {
	return newRig(t, polluxBinary, func() {
		if tarball != "" {
			unpack(t, tarball, fixtureDir)
		}
	})
}

// newRig calls populate once fixtureDir exists.
func newRig(t *testing.T, binary string, populate func()) *fixtureRig {
	testbed.Binary, testbed.InitCommand = "/srv/program", []string{"demo", "keeper"}
	executable := read(t, binary)
	network, err := testbed.New(fixtureDir)
	noError(t, err, os.MkdirAll("/srv", 0o755))
	noError(t, unix.Mount("tmpfs", "/srv", "tmpfs", 0, "size=4g,mode=755"))
	noError(t, os.Mkdir(fixtureDir, 0o755), os.WriteFile(testbed.Binary, executable, 0o755))
	if _, err := os.Stat("/dev/kvm"); err == nil && !isEmulated() {
		// The saved guests need the emulated CPU. With KVM hidden, the result does not depend on this machine's.
		noError(t, unix.Mount("/dev/null", "/dev/kvm", "", unix.MS_BIND, ""))
	}
	r := &fixtureRig{network, map[string]*testbed.Machine{}, map[string]*testbed.Task{}}
	for i, name := range rigMachines {
		r.machines[name], err = network.AddMachine(name, byte(i+1), testbed.LAN, testbed.Cluster)
		noError(t, err)
	}
	populate()
	t.Chdir(fixtureDir)
	t.Cleanup(func() {
		if logs, _ := filepath.Glob("*/daemon.log"); t.Failed() {
			for _, log := range logs {
				text := read(t, log)
				t.Logf("end of %s:\n%s", log, text[max(0, len(text)-2000):])
			}
		}
	})
	return r
}

func (r *fixtureRig) start(t *testing.T, names ...string) {
	for _, name := range names {
		m := r.machines[name]
		noError(t, m.PowerOn())
		daemon, err := m.Run("daemon.log", testbed.Binary, "daemon", "--config", m.Dir+"/pollux.toml")
		noError(t, err)
		r.daemons[name] = daemon
	}
}

func (r *fixtureRig) socket(name string) string { return r.machines[name].Dir + "/run/pollux.sock" }

func (r *fixtureRig) client(name string) *console.Client { return console.NewClient(r.socket(name)) }

// pollux runs a command line on a machine and returns its standard output.
func (r *fixtureRig) pollux(t *testing.T, name, format string, a ...any) []byte {
	t.Helper()
	line := fmt.Sprintf(format, a...)
	t.Logf("%s: pollux %s", name, line)
	out, err := r.machines[name].Exec(t.Context(), "", testbed.Binary, strings.Fields("--socket "+r.socket(name)+" "+line)...)
	noError(t, err)
	return []byte(out)
}

func (r *fixtureRig) await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(100 * time.Millisecond) {
		for name, daemon := range r.daemons {
			select {
			case <-daemon.Done():
				t.Fatalf("the daemon of %s exited: %s", name, daemon.ExitStatus())
			default:
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s\n%s", what, r.pollux(t, "a", "status"))
		}
	}
}

// awaitCluster waits until the members all see each other, and follow the first one.
func (r *fixtureRig) awaitCluster(t *testing.T, members ...string) {
	t.Helper()
	for _, name := range members {
		r.await(t, "a quorum on "+name, func() bool {
			s, err := r.client(name).Status(t.Context())
			return err == nil && s.Quorum.Healthy && s.Quorum.Reachable == len(members) && s.Leader == members[0] &&
				!slices.ContainsFunc(s.Members, func(m console.Member) bool { return m.State != "alive" })
		})
	}
}

func (r *fixtureRig) awaitGuest(t *testing.T, name, state string) (g *console.Guest) {
	t.Helper()
	r.await(t, name+" to be "+state, func() bool {
		var err error
		g, err = r.client("a").Guest(t.Context(), name)
		return err == nil && g.State == state && len(g.Assignment.Suspended.Writing) == 0
	})
	return g
}

// redis sends a command to the ledger guest.
func (r *fixtureRig) redis(t *testing.T, command ...string) (reply lincheck.Reply) {
	t.Helper()
	r.await(t, "a connection to the guest", func() bool {
		conn, err := r.net.Dial(t.Context(), "10.77.0.10:6379")
		if err != nil {
			return false
		}
		defer conn.Close()
		reply, err = lincheck.NewConn(conn).Do(command...)
		noError(t, err)
		return true
	})
	return reply
}
