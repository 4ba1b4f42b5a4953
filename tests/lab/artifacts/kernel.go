package artifacts

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/tools/emulated"
)

// Debian's packages of the newest kernel: the ordinary one, and the one for guests of a cloud, which has
// fewer modules (no watchdogs but softdog, no hardware error counters, no device mapper targets).
const (
	Ordinary = "linux-image-amd64"
	Cloud    = "linux-image-cloud-amd64"
	// Recent is Cloud from Debian's backports: a kernel in which memory can be damaged (UFFDIO_POISON,
	// CONFIG_MEMORY_FAILURE), and networks too (sch_netem).
	Recent = Cloud + " from backports"
	// RecentOrdinary is Ordinary from there.
	RecentOrdinary = Ordinary + " from backports"
)

// Kernel is an unpacked kernel package.
type Kernel = emulated.Kernel

// Fetch downloads and unpacks a kernel package, unless the cache has it.
func Fetch(ctx context.Context, meta string) (*Kernel, error) {
	dir := Cached(map[string]string{Cloud: "kernel", Ordinary: "kernel-amd64", Recent: "kernel-recent", RecentOrdinary: "kernel-recent-amd64"}[meta])
	err := Once(dir+".lock", func() (err error) {
		if found, _ := filepath.Glob(dir + "/boot/vmlinuz-*"); len(found) > 0 {
			return nil
		}
		options := aptOptions
		name, recent := strings.CutSuffix(meta, " from backports")
		if recent {
			if options, err = backports(ctx, options); err != nil {
				return err
			}
		}
		out, err := exec.CommandContext(ctx, "apt-cache", append(options[:len(options):len(options)], "depends", name)...).Output()
		if err != nil {
			return fmt.Errorf("apt-cache depends %s: %w", meta, err)
		}
		found := regexp.MustCompile(`Depends: (linux-image-[0-9]\S*)`).FindSubmatch(out)
		if found == nil {
			return fmt.Errorf("%s is unknown here: run apt-get update", meta)
		}
		return unpack(ctx, dir, options, func(tree string) error { return unpackModules(ctx, tree) }, string(found[1]))
	})
	if err != nil {
		return nil, fmt.Errorf("kernel for the lab: %w", err)
	}
	return open(dir)
}

// unpackModules makes plain files of a kernel's compressed modules.
func unpackModules(ctx context.Context, tree string) error {
	var packed []string
	err := filepath.WalkDir(tree+"/lib/modules", func(path string, _ os.DirEntry, err error) error {
		if strings.HasSuffix(path, ".ko.xz") {
			packed = append(packed, path)
		}
		return err
	})
	if err != nil || len(packed) == 0 {
		return err
	}
	if out, err := exec.CommandContext(ctx, "xz", append([]string{"--decompress"}, packed...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack the kernel's modules: %w: %s", err, out)
	}
	return nil
}

func open(dir string) (*Kernel, error) {
	images, _ := filepath.Glob(dir + "/boot/vmlinuz-*")
	if len(images) != 1 {
		return nil, fmt.Errorf("%s has %d kernels: remove it, it is made again", dir, len(images))
	}
	return emulated.OpenKernel(dir, strings.TrimPrefix(filepath.Base(images[0]), "vmlinuz-"))
}
