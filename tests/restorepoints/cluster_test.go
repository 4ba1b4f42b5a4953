package restorepoints

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

const (
	guest       = demo.GuestName
	witness     = "w"
	silence     = time.Second     // after which a host is suspected
	waitTimeout = 2 * time.Minute // for anything that must happen
	planKeep    = 3
)

var (
	hosts   = []string{"a", "b", "c"}
	members = []string{"a", "b", "c", witness}
)

// run is the cluster and the model of one seed. Operations only read its fields.
type run struct {
	*demo.Stage
	t      *testing.T
	random *rand.Rand
	model  *model
	writer *writer
	counts counts
	reads  int

	storage        storage
	key            *age.X25519Identity // nil without encryption
	encryptedSince time.Time

	number int            // of the current step
	before *console.Guest // when the step began
	points []*point       // the good ones then, oldest first
	known  map[string]*point
	held   bool
	site   secondSite

	noUndo *bool // if set, replaces the random choice of RestoreRequest.NoUndo
}

func newRun(t *testing.T, seed uint64, s storage) *run {
	r := &run{t: t, storage: s, random: rand.New(rand.NewPCG(seed, 0)), model: &model{}, counts: counts{}, known: map[string]*point{}}
	// Twenty daemons may share two cores.
	t.Setenv("GOGC", "400")
	t.Setenv("GOMAXPROCS", "1")
	var err error
	r.Stage, err = demo.NewStageWith(t.Context(), demo.Options{NoGuest: true, Silence: silence, Dir: *parent}, t.Logf)
	r.must(err)
	r.writer = &writer{t: t, lab: r.Lab, model: r.model, stop: func() {}}
	t.Cleanup(func() {
		r.writer.stop()
		if err := r.Close(t.Failed()); err != nil {
			t.Log(err)
		}
	})
	for _, name := range members {
		r.Ignore(name, true)
	}
	r.must(r.AddHost(t.Context(), "c"))
	r.prepareStorage()
	r.addSite()

	dir := r.Node("a").Config.GuestDir(guest)
	r.must(os.MkdirAll(dir, 0o700))
	create := []string{"guest", "create", guest, "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "16M", "--cpus", "1",
		"--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24 quiet=1", "--start", "--disk", "size=2112K,storage=" + s.named()}
	for i, size := range []int{dataBytes, ballastBytes} {
		r.must(os.WriteFile(filepath.Join(dir, fmt.Sprintf("disk%d.raw", i+1)), initialData(i+1, size), 0o600))
		create = append(create, "--disk", fmt.Sprint("size=", size))
	}
	r.must(errorOf(r.Node("a").Command(t.Context(), "", create...)))
	r.model.ack(r.model.begin(event{results: []state{{}}}))
	r.settle()
	r.checkGuest()
	return r
}

func errorOf[T any](_ T, err error) error { return err }

func (r *run) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *run) logf(format string, a ...any) {
	fmt.Println(time.Now().Format(clock), fmt.Sprintf(format, a...))
}

func (r *run) api(member string) *console.Client { return r.Node(member).Client() }

// directory is a backup directory that all hosts share.
func (r *run) directory(name string) string {
	dir := filepath.Join(r.Lab.Dir, "backups", name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		r.t.Error(err)
	}
	return dir
}

// poll calls try until it is done, and returns its last error. It slows down on a busy machine.
func poll(ctx context.Context, try func() (done bool, err error)) error {
	for pause := 20 * time.Millisecond; ; pause = min(pause*3/2, 300*time.Millisecond) {
		began := time.Now()
		done, err := try()
		if done {
			return err
		}
		if time.Sleep(pause + min(2*time.Since(began), silence/2)); ctx.Err() != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// eventually ends the test unless check succeeds in time.
func (r *run) eventually(check func(context.Context) error) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	r.must(poll(ctx, func() (bool, error) {
		if r.t.Failed() {
			r.t.FailNow()
		}
		err := check(ctx)
		return err == nil, err
	}))
}

func process(g *console.Guest, host string) *ipc.Status {
	for _, p := range g.Processes {
		if p.Host == host && p.Status != nil {
			return p.Status
		}
	}
	return &ipc.Status{}
}

func replicatedState(g *console.Guest) string {
	if g.Spec.Mode == raftstate.Mirror {
		return ipc.ModeMirrored
	}
	return "protected"
}

// settle waits until no job is left and the guest runs, with a replica if it has two hosts.
func (r *run) settle() {
	r.eventually(func(ctx context.Context) error {
		g, err := r.api(witness).Guest(ctx, guest)
		switch {
		case err != nil:
			return err
		case slices.ContainsFunc(g.DiskJobs, func(j console.DiskJob) bool { return !j.Done }):
			return fmt.Errorf("a job does not end: %+v", g.DiskJobs)
		case g.Desired != raftstate.DesiredRunning:
			return errors.Join(errors.New("the guest does not start"), errorOf(r.api(witness).Start(ctx, guest, console.StartRequest{})))
		case len(g.Spec.Hosts) == 1 && g.State == "solo", g.State == replicatedState(g) && slices.Contains(g.Spec.Hosts, g.Replica):
			r.before = g
			return nil
		}
		return fmt.Errorf("the guest stays %s: %s %+v", g.State, g.Detail, g.Reasons)
	})
}

// checkGuest waits until the writer has compared the guest with the model, and a new write is acknowledged.
func (r *run) checkGuest() {
	r.must(r.model.checkSizes(diskSizes(r.before), time.Now()))
	r.model.setSizes(diskSizes(r.before))
	r.writer.restart()
	r.awaitWrites()
}

// awaitWrites waits for two acknowledgements, because the first may be on its way already.
func (r *run) awaitWrites() {
	want := r.writer.acks.Load() + 2
	r.eventually(func(context.Context) error {
		if r.writer.acks.Load() < want {
			return errors.New("the guest acknowledges no writes")
		}
		return nil
	})
}
