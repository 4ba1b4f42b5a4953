package lab

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/caller"
)

// trial is a cluster of lab hosts that protects one guest, g. Its log shows when each step was done.
type trial struct {
	*testing.T
	l        *Lab
	c        *Cluster
	began    time.Time
	probe    *caller.Caller    // the client that talks to the guest, where there is one
	progress func(step string) // of stepTimeout; may be nil
}

type progressKey struct{}

const stepLimit = 15 * time.Minute

// stepTimeout returns a context that ends when a trial has completed no new step for stepLimit. A limit for a whole test would depend on the
// speed of the machine: emulated hosts take four times as long on some.
func stepTimeout(t *testing.T) context.Context {
	limit := CPU("").Long(stepLimit)
	ctx, cancel := context.WithCancel(t.Context())
	timer, last := time.AfterFunc(limit, cancel), ""
	t.Cleanup(func() { timer.Stop() })
	return context.WithValue(ctx, progressKey{}, func(step string) {
		if step != last {
			last = step
			timer.Reset(limit)
		}
	})
}

func newTrial(ctx context.Context, t *testing.T, l *Lab) *trial {
	progress, _ := ctx.Value(progressKey{}).(func(string))
	return &trial{T: t, l: l, began: time.Now(), progress: progress}
}

// try switches on the machines and makes a cluster of them.
func try(ctx context.Context, t *testing.T, options Options) *trial {
	t.Helper()
	s := newTrial(ctx, t, New(t, options))
	c, err := s.l.Cluster(ctx)
	s.must("the cluster is up", err)
	s.c = c
	return s
}

// must ends the test if something has failed, and otherwise logs when it was done.
func (s *trial) must(what string, err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("%s: %v", what, err)
	}
	s.Logf("%6.1f s  %s", time.Since(s.began).Seconds(), what)
	if s.progress != nil {
		s.progress(what)
	}
}

// until asks again and again whether it is so.
func (s *trial) until(ctx context.Context, what string, every time.Duration, ask func() (bool, error)) {
	s.Helper()
	s.must(what, until(ctx, what, every, ask))
}

// start creates the guest, and starts it.
func (s *trial) start(ctx context.Context, create ...string) {
	s.Helper()
	s.must("the guest is created", s.c.Create(ctx, "g", create...))
	s.must("it is started", s.c.Start(ctx, "g"))
}

// connect has a client talk to the probe in the guest, with this pause between two requests.
func (s *trial) connect(ctx context.Context, pause time.Duration) {
	s.Helper()
	ip, err := s.c.Address(ctx, "g")
	s.must("it has its address", err)
	s.until(ctx, "the guest takes a connection", 200*time.Millisecond, func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, s.l.Long(5*time.Second))
		defer cancel()
		conn, err := s.l.Client("client").Dial(ctx, "tcp4", net.JoinHostPort(ip.String(), "7"))
		if err == nil {
			s.probe = caller.New(conn, pause)
			s.Cleanup(func() { s.probe.Close() })
		}
		return err == nil, err
	})
}

// everywhere waits until these hosts, and the witness if it has power, report that the guest is in a state, with an
// alarm that contains the given text. Without such a text there must be no alarm that the guest is not protected.
func (s *trial) everywhere(ctx context.Context, state, alarm string, hosts ...*Host) {
	s.Helper()
	ask := map[string]func(context.Context) (*console.ClusterStatus, error){}
	for _, h := range hosts {
		ask[h.Name] = func(ctx context.Context) (*console.ClusterStatus, error) { return s.c.statusOn(ctx, h) }
	}
	if s.c.witnessIsOn() {
		ask["the witness"] = s.c.ClusterStatus
	}
	for who, status := range ask {
		s.until(ctx, fmt.Sprintf("%s reports %q", who, state), 500*time.Millisecond, func() (bool, error) {
			ctx, cancel := context.WithTimeout(ctx, s.l.Long(waitTimeout))
			defer cancel()
			st, err := status(ctx)
			if err != nil || len(st.Guests) == 0 {
				return false, fmt.Errorf("no status: %w", err)
			}
			g := st.Guests[0]
			alarms := func(text string) bool {
				return slices.ContainsFunc(st.Alarms, func(a string) bool { return strings.Contains(a, text) })
			}
			alarmsMatch := alarm != "" && alarms(alarm) || alarm == "" && !alarms("guest g is not protected")
			return g.State == state && alarmsMatch, fmt.Errorf("%s (%s), alarms %q", g.State, g.Detail, st.Alarms)
		})
	}
}

// ofStock are the options that make a guest of the files of stock or scripted.
func ofStock(create ...string) []string {
	return append([]string{"--kernel", "/data/vmlinuz", "--initrd", "/data/guest.cpio", "--cmdline", CPU("").GuestCmdline() + artifacts.QuickBoot}, create...)
}

// stock are the files of a guest with a stock kernel in which the probe runs. rest is how many times as long as usual it pauses.
func stock(ctx context.Context, t *testing.T, rest string) map[string]string {
	t.Helper()
	return guestFiles(ctx, t, func(k *artifacts.Kernel, initrd string) error {
		return artifacts.WriteGuest(ctx, k, initrd, "./tests/lab/probe", rest)
	})
}

// scripted returns the files of a guest with a stock kernel that runs a shell script, with these binaries (guest path
// to local file) and their dependencies, and these kernel modules.
func scripted(ctx context.Context, t *testing.T, script string, binaries map[string]string, modules ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for to, localPath := range binaries {
		files[to] = localPath
		libraries, err := artifacts.Libraries(ctx, "", localPath)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range libraries {
			files[l] = l
		}
	}
	return guestFiles(ctx, t, func(k *artifacts.Kernel, initrd string) error {
		return artifacts.WriteGuestInit(k, initrd, script, files, modules...)
	})
}

func guestFiles(ctx context.Context, t *testing.T, write func(k *artifacts.Kernel, initrd string) error) map[string]string {
	t.Helper()
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	initrd := filepath.Join(t.TempDir(), "guest.cpio")
	if err := write(kernel, initrd); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"vmlinuz": kernel.Image, "guest.cpio": initrd}
}
