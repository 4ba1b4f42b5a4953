package lab

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/versions"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// A pair is upgraded while its guest is in use, as the manual has it: the host with the replica first. In between its hosts run two versions, and each
// takes the guest over from the other one. No connection ends, what was acknowledged is there, and at the end all members have come to the same
// state.
func TestUpgradeReplicaFirst(t *testing.T) { upgrade(t, "replicas") }

// The same with the witness first, then the host on which the guest runs, which goes back to the version before once more.
func TestUpgradeWitnessFirst(t *testing.T) { upgrade(t, "witness") }

// The same with a guest that has a stock kernel.
func TestUpgradeStockGuest(t *testing.T) {
	needTools(t)
	kernel, err := artifacts.Fetch(t.Context(), artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	initrd := filepath.Join(t.TempDir(), "guest.cpio")
	if err := artifacts.WriteGuest(t.Context(), kernel, initrd, "./tests/lab/probe", "10"); err != nil {
		t.Fatal(err)
	}
	upgradeWith(t, map[string]string{"/guest/vmlinuz": kernel.Image, "/guest/initrd": initrd},
		"--order", "replicas", "--kernel", "/guest/vmlinuz", "--initrd", "/guest/initrd", "--cmdline", artifacts.GuestCmdline+artifacts.QuickBoot)
}

func upgrade(t *testing.T, order string) { upgradeWith(t, map[string]string{}, "--order", order) }

// upgradeWith runs tests/versions/halfway. All machines are on one whose clock counts instructions: how busy this one is does not matter.
func upgradeWith(t *testing.T, files map[string]string, args ...string) {
	needTools(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	before, now := versions.Before(t), versions.Now(t)
	dir := t.TempDir()
	logs := filepath.Join(dir, "logs")
	halfway, err := artifacts.Binary(ctx, "./tests/versions/halfway")
	if err != nil {
		t.Fatal(err)
	}
	files["/bin/halfway"], files["/bin/pollux-before"], files["/bin/pollux"] = halfway, before.Pollux(t), now.Pollux(t)
	err = LoneBatch(ctx, files, t.Logf, func(m *emulator.Machine) error {
		err := m.Run(ctx, emulator.Command{
			Argv:   append([]string{"halfway", "--before", "/bin/pollux-before", "--now", "/bin/pollux", "--logs", "/logs"}, args...),
			Stdout: os.Stderr, Stderr: os.Stderr,
		})
		if err != nil {
			return err
		}
		if _, err := m.Exec(ctx, nil, "tar", "-c", "-f", "/logs.tar", "-C", "/", "logs"); err != nil {
			return err
		}
		return m.Get(ctx, "/logs.tar", logs+".tar")
	})
	if err != nil {
		t.Fatal(err)
	}
	versions.Run(t, nil, "tar", "-x", "-f", logs+".tar", "-C", dir)
	versions.SameStates(t, before, now, []versions.Log{
		{Member: "a", Role: "host", Dir: filepath.Join(logs, "a")}, {Member: "b", Role: "host", Dir: filepath.Join(logs, "b")}, {Member: "w", Role: "witness", Dir: filepath.Join(logs, "w")},
	})
}
