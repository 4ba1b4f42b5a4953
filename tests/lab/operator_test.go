package lab

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// operator types commands on hosts a and b and witness w, which are containers. The test starts each daemon as its service would.
type operator struct {
	*trial
	machines map[string]*container
	daemons  map[string]*exec.Cmd
}

// newOperator powers on three bare machines, and installs binaryPath on them unless it is "".
func newOperator(ctx context.Context, t *testing.T, binaryPath string) *operator {
	o := &operator{newTrial(ctx, t, New(t, Options{Hosts: []HostOptions{}})), map[string]*container{}, map[string]*exec.Cmd{}}
	for _, name := range []string{"a", "b", "w"} {
		c := &container{Machine: o.l.Client(name)}
		o.machines[name] = c
		o.must(name+" is installed", errors.Join(c.Bare(ctx), c.addBridge()))
		if binaryPath != "" {
			o.must("it has Pollux", exec.CommandContext(ctx, "cp", binaryPath, c.Root+"/usr/bin/pollux").Run())
		}
		o.must("it is on", c.powerOn(ctx))
		t.Cleanup(func() {
			c.kill()
			if log, _ := os.ReadFile(c.Root + daemonLog); t.Failed() {
				t.Logf("== daemon of %s\n%s", name, end(string(log), 6000))
			}
		})
	}
	return o
}

// simulated builds the binary with the simulated KVM.
func simulated(t *testing.T, version string) string {
	t.Helper()
	binaryPath := filepath.Join(t.TempDir(), "pollux")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-tags", "simkvm", "-ldflags", "-s -w -X main.version="+version, "-o", binaryPath, "./cmd/pollux")
	build.Dir, build.Env = "../..", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", version, err, out)
	}
	return binaryPath
}

// run runs a command line on a machine.
func (o *operator) run(ctx context.Context, machine, command, stdin string, out, errs io.Writer) error {
	cmd := o.machines[machine].shell(ctx, command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), out, errs
	return cmd.Run()
}

// types has him type a command that succeeds, and returns what it prints.
func (o *operator) types(ctx context.Context, machine, command, stdin string) string {
	o.Helper()
	var out, errs bytes.Buffer
	err := o.run(ctx, machine, command, stdin, &out, &errs)
	o.Logf("%6.1f s  %s# %s\n%s%s", time.Since(o.began).Seconds(), machine, command, &errs, &out)
	if err != nil {
		o.Fatalf("on %s: %s: %v", machine, command, err)
	}
	return out.String()
}

// insists has the operator repeat a command that may be refused for a while, until it succeeds. The other machines can
// be too busy to answer.
func (o *operator) insists(ctx context.Context, machine, command string) {
	o.Helper()
	o.until(ctx, machine+"# "+command, 3*time.Second, func() (bool, error) {
		var out bytes.Buffer
		err := o.run(ctx, machine, command, "", &out, &out)
		o.Logf("%6.1f s  %s# %s\n%s", time.Since(o.began).Seconds(), machine, command, &out)
		return err == nil, err
	})
}

// awaits repeats a command until its output contains a text.
func (o *operator) awaits(ctx context.Context, machine, command, text string) {
	o.Helper()
	o.until(ctx, machine+"# "+command+" prints "+text, 300*time.Millisecond, func() (bool, error) {
		var out bytes.Buffer
		err := o.run(ctx, machine, command, "", &out, &out)
		return strings.Contains(out.String(), text), errors.Join(err, errors.New(out.String()))
	})
}

const (
	daemonLog = "/var/log/daemon.log"
	// busyTimeouts let the daemons share this machine with other jobs.
	busyTimeouts = "\n[timeouts]\nsilence = '3s'\nraft_heartbeat = '2s'\nraft_election = '2s'\nraft_lease = '2s'\npropose = '10s'\n"
)

// serve starts a machine's daemon, and waits until it has its place in the cluster.
func (o *operator) serve(ctx context.Context, machine string) {
	o.Helper()
	o.types(ctx, machine, "grep -q '^.timeouts' "+ConfigFile+" || cat >>"+ConfigFile, busyTimeouts)
	daemon := o.machines[machine].shell(ctx, "echo $$ >/run/service; exec pollux daemon >>"+daemonLog+" 2>&1")
	o.must("the daemon of "+machine+" starts", daemon.Start())
	o.daemons[machine] = daemon
	o.awaits(ctx, machine, "pollux status", ": healthy,")
}

// restart ends a machine's daemon and starts it again, as the service does when there is a new version.
func (o *operator) restart(ctx context.Context, machine string) {
	o.Helper()
	o.types(ctx, machine, "kill $(cat /run/service)", "")
	o.must("the daemon of "+machine+" ends", o.daemons[machine].Wait())
	o.serve(ctx, machine)
}

// protect creates the cluster and a protected ledger guest.
func (o *operator) protect(ctx context.Context, guest string) {
	o.Helper()
	tokens := tokensIn(o.types(ctx, "a", "pollux setup --admit b=host --admit w=witness", ""))
	o.serve(ctx, "a")
	o.types(ctx, "w", "pollux setup --name w --witness --token-file -", tokens["w"])
	o.serve(ctx, "w")
	o.types(ctx, "b", "pollux setup --token-file -", tokens["b"])
	o.serve(ctx, "b")
	o.types(ctx, "a", `pollux guest create `+guest+` --kernel builtin:ledger --memory 32M --cpus 1 --disk size=16M --net bridge=lan --hosts a,b --cmdline "ip=`+guestAddress()+`/24"`, "")
	o.insists(ctx, "a", "pollux guest start "+guest)
	o.insists(ctx, "a", "pollux guest protect "+guest)
}
