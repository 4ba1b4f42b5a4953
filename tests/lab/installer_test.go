package lab

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/vmm/firmware"
)

// Debian's installer starts from a medium in the drive of a machine whose disk is empty, and asks its first question on the guest's console.
func TestDebianInstaller(t *testing.T) {
	needTools(t)
	if _, err := firmware.ReadImage("", ""); err != nil {
		t.Skipf("needs lab: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	pollux, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bin/pollux": pollux, "/medium.iso": debianInstaller(ctx, t), firmware.DefaultCode: firmware.DefaultCode, firmware.DefaultVars: firmware.DefaultVars}
	err = lone(ctx, artifacts.Host{Files: files, CalmKVM: true}, emulator.Spec{MemoryMiB: 2560}, t.Logf, func(m *emulator.Machine) error {
		if _, err := m.Exec(ctx, nil, "truncate", "-s", "4G", "/disk"); err != nil {
			return err
		}
		asked, ask := context.WithCancel(ctx)
		defer ask()
		out := &transcript{}
		out.at("Choose the language", ask)
		began := time.Now()
		err := m.Run(asked, emulator.Command{
			Argv:  []string{"pollux", "vm", "run", "--firmware", "uefi", "--disk", "/disk", "--cdrom", "/medium.iso", "--memory", "1G"},
			Stdin: strings.NewReader(""), Stdout: out, Stderr: out,
		})
		t.Logf("after %.0f s:\n%s", time.Since(began).Seconds(), out)
		if asked.Err() != nil && ctx.Err() == nil {
			return nil // it asks
		}
		return fmt.Errorf("the installer asks nothing: %w", err)
	})
	if err != nil {
		t.Error(err)
	}
}

// debianInstaller is a medium with the installer's kernel and its initial RAM disk, as Debian's own small one has them.
func debianInstaller(ctx context.Context, t *testing.T) string {
	t.Helper()
	return installerMedium(ctx, t, "text", "linux /linux "+artifacts.GuestCmdline+"\ninitrd /initrd.gz\nboot\n", "")
}

// installerMedium is one with the installer of a kind, text or gtk, and a menu for GRUB. The installer runs script, if there is one, when it starts.
func installerMedium(ctx context.Context, t *testing.T, kind, menu, script string) string {
	t.Helper()
	pkg, err := artifacts.Package(ctx, "debian-installer-12-netboot-amd64")
	if err != nil {
		t.Fatal(err)
	}
	images, err := filepath.Glob(filepath.Join(pkg, "usr/lib/debian-installer/images/*/amd64", kind, "debian-installer/amd64"))
	if err != nil || len(images) != 1 {
		t.Fatalf("the installer's files are in %q (%v)", images, err)
	}
	dir := t.TempDir()
	tree, iso := filepath.Join(dir, "tree"), filepath.Join(dir, "medium.iso")
	err = errors.Join(
		os.MkdirAll(filepath.Join(tree, "boot/grub"), 0o700),
		os.WriteFile(filepath.Join(tree, "boot/grub/grub.cfg"), []byte(menu), 0o600),
		copyFile(filepath.Join(tree, "linux"), filepath.Join(images[0], "linux")),
		copyFile(filepath.Join(tree, "initrd.gz"), filepath.Join(images[0], "initrd.gz")),
	)
	if err == nil && script != "" {
		err = addToInitrd(filepath.Join(tree, "initrd.gz"), "/lib/debian-installer-startup.d/S11test", script)
	}
	if err != nil {
		t.Fatal(err)
	}
	writeMedium(t, tree, iso)
	return iso
}

func copyFile(to, from string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o600)
}

// addToInitrd appends an archive with one executable to a compressed initial RAM disk. The kernel unpacks one after the
// other.
func addToInitrd(initrd, name, executable string) error {
	f, err := os.OpenFile(initrd, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	z := gzip.NewWriter(f)
	a := emulated.NewArchive(z)
	a.Bytes(name, 0o755, []byte(executable))
	return errors.Join(a.Close(), z.Close(), f.Close())
}
