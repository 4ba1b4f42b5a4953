package scenario

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
	"github.com/pollux-ha/pollux/tools/demo"
)

// guestName is the guest's in every scenario.
const guestName = "debian"

// mode is the guest's. With always-lockstep each plug is pulled while both copies run.
var mode = raftstate.OutputMode(os.Getenv(lab.ModeVariable))

// The images that there are.
const (
	postgres = "postgres"
	orthanc  = "orthanc"
	// minimalPostgres has no systemd and no SSH server, and a quarter of the data.
	minimalPostgres = "minimal-postgres"
	// clockOnly is a stock kernel that runs nothing but `inside clock`. A full Debian with two vCPUs overwhelms a real-time host on a slow machine.
	clockOnly = "clock"
)

// waitTimeout bounds a step that could otherwise wait forever.
const waitTimeout = 10 * time.Minute

// patientBoot keeps systemd from giving up on services, which on a busy machine leaves a guest with a root that can't be written.
const patientBoot = " systemd.default_timeout_start_sec=30min"

// stage is two lab hosts and a witness with one protected guest, and a client machine with Debian's tools.
type stage struct {
	*testing.T
	options options

	lab     *lab.Lab
	cluster *lab.Cluster
	client  *lab.Machine
	image   images.Image
	address string    // the guest's
	scratch string    // a directory that client processes see at the same path
	runs    int       // of pgbench
	backup  *diskCopy // the newest one that a test has made
	spent   bool      // its cluster is of no use to another test
	began   time.Time
	last    time.Time
}

// options holds what differs between scenarios.
type options struct {
	image  string // one of the images above
	cpus   int
	memory int // MiB
	uefi   bool
	// realTime is for tests of clocks (lab.Options).
	realTime bool
	// upkeep gives the hosts the memory and the settings for a drill.
	upkeep bool
	// lockstep puts the guest in lockstep for each power cut, regardless of mode, and makes clients require TLS.
	lockstep bool
}

// kept is the stage of the test before, for the next one that wants the same.
var kept *stage

// TestMain ends the lab that the last test has left.
func TestMain(m *testing.M) {
	code := m.Run()
	closeKept()
	os.Exit(code)
}

func closeKept() {
	if kept != nil {
		kept.close()
		kept = nil
	}
}

// emptyStage is for a test that builds its own lab.
func emptyStage(t *testing.T) *stage {
	closeKept()
	s := &stage{T: t, began: time.Now(), last: time.Now()}
	t.Cleanup(func() {
		s.explain()
		s.close()
	})
	return s
}

// newStage returns a stage with its guest protected and ready to be logged in to: that of the test before if it was the same
// and has passed, or a new one.
func newStage(t *testing.T, o options) *stage {
	t.Helper()
	lab.Need(t)
	o.cpus = max(1, o.cpus)
	if o.image == "" {
		o.image = postgres
	}
	if o.memory == 0 {
		o.memory = 512
	}
	s := kept
	kept = nil
	if s != nil && s.options != o {
		s.close()
		s = nil
	}
	fresh := s == nil
	if fresh {
		s = &stage{options: o}
	}
	s.T, s.began, s.last = t, time.Now(), time.Now()
	// The lab ends with a test that fails; what it needs comes last, as cleanups run backwards.
	t.Cleanup(func() {
		if !t.Failed() && !s.spent {
			kept = s
			return
		}
		s.explain()
		s.close()
	})
	switch {
	case !fresh:
		s.again()
	case o.image == minimalPostgres:
		s.buildMinimal()
	case o.image == clockOnly:
		s.buildClockOnly()
	default:
		s.build()
	}
	return s
}

// explain logs the output of the daemons and guests if the test has failed.
func (s *stage) explain() {
	if !s.Failed() || s.cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var b strings.Builder
	s.cluster.CopyLogs(ctx, &b)
	s.Log(b.String())
}

// close ends the lab.
func (s *stage) close() {
	if s.lab != nil {
		if err := s.lab.Close(); err != nil {
			fmt.Fprintln(os.Stderr, "the lab has not ended well:", err)
		}
	}
	if s.scratch != "" {
		os.RemoveAll(s.outside(""))
	}
}

// build makes the lab, the cluster and the guest.
func (s *stage) build() {
	s.Helper()
	ctx, o := s.Context(), s.options
	logf := func(format string, a ...any) { s.Logf(format, a...) }
	build := map[string]func(context.Context, string, func(string, ...any)) (images.Image, error){postgres: images.Postgres, orthanc: images.Orthanc}[o.image]
	var err error
	s.image, err = build(ctx, artifacts.Shared(""), logf)
	s.must("the image is there", err)
	// Both copies begin with the image, as an operator would do it who has put it on both hosts.
	disk := map[string]string{"pollux/guests/" + guestName + "/disk0.raw": s.image.Disk}
	wanted := lab.Options{
		Hosts: []lab.HostOptions{{Name: "a", Data: disk}, {Name: "b", Data: disk}}, MemoryMiB: 1024 + o.memory, Firmware: o.uefi,
		Data: map[string]string{"images/vmlinuz": s.image.Kernel, "images/initrd": s.image.Initrd}, RealTime: o.realTime,
	}
	if o.upkeep {
		wanted.MemoryMiB, wanted.DiskMiB, wanted.Settings = 1536+2*o.memory, 8192, upkeepSettings
	}
	s.open(wanted)
	args := []string{"--memory", fmt.Sprintf("%dM", o.memory), "--cpus", strconv.Itoa(o.cpus), "--disk", fmt.Sprintf("size=%d", s.image.DiskBytes), "--net", "bridge=lan"}
	if o.lockstep {
		args = append(args, "--mode", string(raftstate.AlwaysLockstep))
	}
	if o.uefi {
		args = append(args, "--firmware", "uefi")
	} else {
		line := s.image.Cmdline + patientBoot + artifacts.QuickBoot
		args = append(args, "--kernel", "/data/images/vmlinuz", "--initrd", "/data/images/initrd", "--cmdline", line)
	}
	b := s.lab.Host("b")
	s.markOldCopy(b)
	s.must("the guest is created", s.cluster.Create(ctx, guestName, args...))
	s.must("host b is off while the guest boots", b.PowerOff(ctx))
	s.startGuest()
	if o.image == postgres {
		s.trustClients()
	} else {
		s.dicomUp()
	}
	if !o.upkeep {
		s.install()
	}
	s.must("host b is on again", b.PowerOn(ctx))
	s.protected()
}

// markOldCopy has a host's image count as an old copy, so that only the differences are sent. It must precede the
// guest's creation, which begins the copy.
func (s *stage) markOldCopy(b *lab.Host) {
	s.Helper()
	s.onHost(b, `echo '{"format":1,"guest":"`+guestName+`","state":"inconsistent"}' >`+lab.StateDir+"/guests/"+guestName+"/disk0.raw.mark && sync")
}

// trustClients turns off passwords: checking one costs the server more than many transactions.
func (s *stage) trustClients() {
	s.Helper()
	s.databaseUp()
	s.inGuest(`sed -i '/samenet/s/scram-sha-256/trust/' /etc/postgresql/*/main/pg_hba.conf && pkill -HUP -o -x postgres && sync`)
}

// open makes the lab and the cluster, with a client that has Debian's tools.
func (s *stage) open(wanted lab.Options) {
	s.Helper()
	ctx := s.Context()
	logf := func(format string, a ...any) { s.Logf(format, a...) }
	tools := images.Client
	if s.options.image == minimalPostgres {
		tools = images.PostgresClient
	}
	tree, err := tools(ctx, artifacts.Shared(""), logf)
	s.must("the client's tools are there", err)
	wanted.Dir = lab.KeptDir(s.T)
	s.lab, err = lab.Open(ctx, wanted, logf)
	s.must("the lab is built", err)
	s.client = s.lab.Client("client")
	s.client.Root = tree.Dir
	s.makeScratch(tree)
	s.cluster, err = s.lab.Cluster(ctx)
	s.must("two hosts and a witness are up", err)
}

// again brings a stage that a test has left back to where tests begin.
func (s *stage) again() {
	s.Helper()
	s.must("the hosts are on", s.lab.PowerOn(s.Context()))
	g, err := s.cluster.Status(s.Context(), guestName)
	if err != nil {
		s.Fatal(err)
	}
	if g.Desired == raftstate.DesiredStopped {
		s.startGuest()
	}
	if !s.options.upkeep { // its tests begin with a load, and a login takes them as long as that
		s.login()
	}
	s.protected()
}

// startGuest starts the guest and waits until one can log in.
func (s *stage) startGuest() {
	s.Helper()
	ctx := s.Context()
	s.pollux("guest", "start", guestName, "--wait", "10m")
	ip, err := s.cluster.Address(ctx, guestName)
	s.must("it has its address", err)
	s.address = ip.String()
	if s.options.upkeep || s.options.image == minimalPostgres {
		s.databaseUp()
	} else if s.options.image != clockOnly {
		s.login()
	}
}

// makeScratch creates the directory that is shared with client processes, with the ssh key in it.
func (s *stage) makeScratch(tree images.Tree) {
	s.Helper()
	dir, err := os.MkdirTemp(filepath.Join(tree.Dir, "tmp"), "lab.")
	if err != nil {
		s.Fatal(err)
	}
	s.scratch = strings.TrimPrefix(dir, tree.Dir)
	if tree.Key == "" {
		return
	}
	key, err := os.ReadFile(tree.Key)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "key"), key, 0o600)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// outside is the path of a scratch file on this machine.
func (s *stage) outside(name string) string { return filepath.Join(s.client.Root, s.scratch, name) }

// inside returns its path as a client process sees it.
func (s *stage) inside(name string) string { return filepath.Join(s.scratch, name) }

// step logs that something is done, and how long it took.
func (s *stage) step(format string, a ...any) {
	s.Helper()
	now := time.Now()
	s.Logf("%6.1f s  +%5.1f  %s", now.Sub(s.began).Seconds(), now.Sub(s.last).Seconds(), fmt.Sprintf(format, a...))
	s.last = now
}

// must ends the test if what should be so is not.
func (s *stage) must(what string, err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("not so: %s: %v", what, err)
	}
	s.step("%s", what)
}

// eventually asks until there is no error.
func (s *stage) eventually(what string, ask func(ctx context.Context) error) {
	s.Helper()
	s.advancing(what, func(ctx context.Context) (string, error) { return "", ask(ctx) })
}

// advancing polls until there is no error, however long that takes: it gives up only when the answers have shown no
// progress for waitTimeout. An empty answer does not count as progress.
func (s *stage) advancing(what string, ask func(ctx context.Context) (progress string, err error)) {
	s.Helper()
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	limit := time.AfterFunc(waitTimeout, cancel)
	defer limit.Stop()
	last, began := "", time.Now()
	for {
		progress, err := ask(ctx)
		if err == nil {
			s.step("%s", what)
			return
		}
		if progress != "" && progress != last {
			last = progress
			limit.Reset(waitTimeout)
		}
		select {
		case <-time.After(max(500*time.Millisecond, min(time.Since(began)/10, 3*time.Second))):
		case <-ctx.Done():
			s.Fatalf("waited in vain until: %s: %v", what, err)
		}
	}
}

// run runs a command on the client and returns its output.
func (s *stage) run(ctx context.Context, in io.Reader, argv ...string) (string, error) {
	cmd := s.client.Command(ctx, argv...)
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", argv[0], err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// sshCommand is a command line for the client that runs a script in the guest.
func (s *stage) sshCommand(script string) []string {
	return []string{
		"ssh", "-i", s.inside("key"), "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
		"-o", "LogLevel=ERROR", "-o", "ConnectTimeout=60", "root@" + s.address, script,
	}
}

// ssh runs a shell script in the guest.
func (s *stage) ssh(ctx context.Context, script string) (string, error) {
	return s.run(ctx, nil, s.sshCommand(script)...)
}

// login waits until one can log in.
func (s *stage) login() {
	s.Helper()
	s.eventually("one can log in", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := s.ssh(ctx, "true")
		return err
	})
}

// protected waits until the guest is protected.
func (s *stage) protected() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 3*waitTimeout) // on a busy machine a whole copy takes more than one
	defer cancel()
	s.must("the guest is protected", s.cluster.WaitProtected(ctx, guestName))
}

// hosts returns the primary and its peer, according to the witness.
func (s *stage) hosts() (primary, other *lab.Host) {
	s.Helper()
	g, err := s.cluster.Status(s.Context(), guestName)
	if err != nil {
		s.Fatal(err)
	}
	for _, h := range s.lab.Hosts() {
		if h.Name == g.Primary {
			primary = h
		} else {
			other = h
		}
	}
	if primary == nil {
		s.Fatalf("the guest's primary is %q", g.Primary)
	}
	return primary, other
}

// mirror logs the cost of mirroring: the primary's own account of its recent epochs.
func (s *stage) mirror() {
	s.Helper()
	g, err := s.cluster.Status(s.Context(), guestName)
	if err != nil {
		s.Fatal(err)
	}
	for _, p := range g.Processes {
		if p.Host != g.Primary || p.Status == nil {
			continue
		}
		var phases []string
		for _, name := range slices.Sorted(maps.Keys(p.Status.TimingsUs)) {
			t := p.Status.TimingsUs[name]
			phases = append(phases, fmt.Sprintf("%s %.1f/%.1f", name, t.P50/1000, t.P99/1000))
		}
		s.Logf("%s: %d epochs, %d pages, %d bytes on the wire; median and 99th percentile in ms: %s",
			g.State, p.Status.Epochs, p.Status.DirtyPages, p.Status.WireBytes, strings.Join(phases, ", "))
	}
}

// pullPlug cuts the power of the primary's host and waits until the guest runs on the other.
func (s *stage) pullPlug() (dead, alive *lab.Host) {
	s.Helper()
	dead, alive = s.hosts()
	if mode == raftstate.AlwaysLockstep || s.options.lockstep {
		s.inLockstep()
	}
	s.must("the plug of "+dead.Name+" is pulled", dead.PowerCut())
	s.runsOn(alive)
	return dead, alive
}

// inLockstep waits until the guest is in lockstep, and logs its effect.
func (s *stage) inLockstep() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	g, err := s.cluster.Wait(ctx, guestName, "is in lockstep", func(g *console.Guest) bool {
		return slices.ContainsFunc(g.Processes, func(p console.Process) bool { return demo.InLockstep(p.Status) })
	})
	s.must("the guest is in lockstep", err)
	s.Log(strings.Join(g.Lockstep(), " "))
}

// install copies the helper binary into the guest.
func (s *stage) install() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	helperBinary, err := artifacts.Binary(ctx, "./tests/lab/scenario/inside")
	if err != nil {
		s.Fatal(err)
	}
	f, err := os.Open(helperBinary)
	if err != nil {
		s.Fatal(err)
	}
	defer f.Close()
	_, err = s.run(ctx, f, s.sshCommand("cat >/usr/local/bin/inside && chmod +x /usr/local/bin/inside && sync")...)
	s.must("the guest has its helper binary", err)
}

// inBackground runs a command in the guest that goes on after the login has ended, anew if it did already.
func (s *stage) inBackground(unit, script string) {
	s.Helper()
	_, err := s.ssh(s.Context(), "systemctl stop "+unit+" 2>/dev/null; systemd-run --quiet --collect --unit="+unit+" "+script)
	s.must("the guest runs "+unit, err)
}

// stopGuest presses the power button.
func (s *stage) stopGuest() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	s.must("the power button shuts the guest down", s.cluster.Stop(ctx, guestName, false))
}

// disks switches the hosts off and returns both copies of the guest's disk as files of this machine.
func (s *stage) disks() map[string]string {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	s.spent = true // a new stage is quicker than a protected boot
	copies := make(map[string]string)
	for _, h := range s.lab.Hosts() {
		if h.On() {
			if err := h.PowerOff(ctx); err != nil {
				s.Fatalf("switch %s off: %v", h.Name, err)
			}
		}
		raw, disk := filepath.Join(h.Dir, "data.raw"), filepath.Join(h.Dir, "disk0.raw")
		for _, argv := range [][]string{
			{"qemu-img", "convert", "-O", "raw", filepath.Join(h.Dir, "data.qcow2"), raw},
			// The power went without unmounting, so the journal of the host's own file system comes first.
			{"e2fsck", "-fy", raw},
			{"debugfs", "-R", "dump " + strings.TrimPrefix(lab.StateDir, "/data") + "/guests/" + guestName + "/disk0.raw " + disk, raw},
		} {
			if err := tool(ctx, argv...); err != nil {
				s.Fatal(err)
			}
		}
		os.Remove(raw)
		copies[h.Name] = disk
	}
	s.step("the hosts are off and their disks are here")
	return copies
}

// tool runs a local command. e2fsck's exit codes 1 and 2 mean that it has repaired what it found.
func tool(ctx context.Context, argv ...string) error {
	path, err := artifacts.Tool(argv[0])
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, path, argv[1:]...).CombinedOutput()
	var exit *exec.ExitError
	if argv[0] == "e2fsck" && argv[1] == "-fy" && errors.As(err, &exit) && exit.ExitCode() <= 2 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, out)
	}
	return nil
}
