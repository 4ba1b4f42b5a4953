package artifacts

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// Bochs emulates Intel CPUs with all of VMX that KVM uses, and some of AMD's that QEMU lacks.
type Bochs struct {
	Binary string
	BIOS   string
}

// bochsSuite is the release of Debian whose Bochs the lab uses: 3.0, the first with CPUs on which today's kernels use
// all of VMX.
const bochsSuite = "trixie"

// bochsOptions leave out what slows the emulation down (Debian's binary package has a debugger in it, which costs most of the speed)
// and what a lab host has no use for.
var bochsOptions = []string{
	"CFLAGS=-O2", "CXXFLAGS=-O2", "--with-nogui", "--disable-docbook", "--disable-stats",
	"--enable-all-optimizations", "--enable-x86-64", "--enable-smp", "--enable-vmx=2", "--enable-svm",
	"--enable-avx", "--enable-evex", "--enable-amx", "--enable-cet", "--enable-uintr", "--enable-protection-keys", "--enable-memtype",
	"--enable-pci", "--enable-e1000",
}

// bochsTools are the commands that build it, and the Debian packages that have them.
var bochsTools = map[string]string{"g++": "g++", "make": "make", "tar": "tar", "xz": "xz-utils"}

// FetchBochs builds Bochs from Debian's source package, without the faults that KVM meets, unless the cache has it.
func FetchBochs(ctx context.Context) (Bochs, error) {
	dir := Shared(fmt.Sprintf("bochs-%08x", crc32.ChecksumIEEE(fmt.Append(nil, bochsOptions, bochsPatches)))) // a build that lacks a patch is rebuilt
	b := Bochs{Binary: dir + "/bochs", BIOS: dir + "/BIOS-bochs-latest"}
	err := Once(dir+".lock", func() error {
		if _, err := os.Stat(b.Binary); err == nil {
			return nil
		}
		for tool, pkg := range bochsTools {
			if _, err := Tool(tool); err != nil {
				return fmt.Errorf("%s (Debian package %s); `make lab HOST=intel` installs it", tool, pkg)
			}
		}
		return buildBochs(ctx, dir)
	})
	if err != nil {
		return Bochs{}, fmt.Errorf("emulator of Intel CPUs for the lab: %w", err)
	}
	return b, nil
}

// buildBochs takes some minutes.
func buildBochs(ctx context.Context, dir string) error {
	mirror, _, err := debian(ctx)
	if err != nil {
		return err
	}
	options, err := lists(ctx, aptOptions, "apt-"+bochsSuite, fmt.Sprintf("deb %[1]s %[2]s main\ndeb-src %[1]s %[2]s main\n", mirror, bochsSuite))
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp(filepath.Dir(dir), "package.")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	source, ready := filepath.Join(work, "source"), filepath.Join(work, "ready")
	if err := errors.Join(os.Mkdir(source, 0o755), os.Mkdir(ready, 0o755)); err != nil {
		return err
	}
	run := func(dir, name string, args ...string) error {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, out[max(0, len(out)-4000):])
		}
		return nil
	}
	apt := func(args ...string) error {
		return run(work, "apt-get", append(options[:len(options):len(options)], args...)...)
	}
	if err := errors.Join(apt("source", "--download-only", "--tar-only", "bochs/"+bochsSuite), apt("download", "bochsbios/"+bochsSuite)); err != nil {
		return err
	}
	archives, _ := filepath.Glob(work + "/bochs_*.orig.tar.*")
	packages, _ := filepath.Glob(work + "/bochsbios_*.deb")
	if len(archives) != 1 || len(packages) != 1 {
		return fmt.Errorf("apt-get left %d archives of Bochs's source and %d packages of its BIOS", len(archives), len(packages))
	}
	if err := run(work, "tar", "--extract", "--strip-components=1", "--directory="+source, "--file="+archives[0]); err != nil {
		return err
	}
	if err := patchBochs(source); err != nil {
		return err
	}
	if err := run(source, "./configure", bochsOptions...); err != nil {
		return err
	}
	if err := run(source, "make", "-j"+strconv.Itoa(runtime.NumCPU()), "bochs"); err != nil {
		return err
	}
	if err := run(work, "dpkg", "-x", packages[0], work+"/bios"); err != nil {
		return err
	}
	return errors.Join(
		os.Rename(source+"/bochs", ready+"/bochs"),
		os.Rename(work+"/bios/usr/share/bochs/BIOS-bochs-latest", ready+"/BIOS-bochs-latest"),
		os.RemoveAll(dir), os.Rename(ready, dir))
}
