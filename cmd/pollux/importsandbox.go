package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/tools/sandbox"
)

// sandboxPaths returns the job with the paths that its files have in the sandbox, and a replacer that translates
// messages back.
func sandboxPaths(job images.ImportJob) (images.ImportJob, *strings.Replacer) {
	// These differ from any path that an image refers to.
	const imageDir, driverFile = "/.pollux-image/", "/.pollux-drivers.iso"
	back := []string{imageDir, "", driverFile, job.Options.VirtioWin, sandbox.OutputDir, job.Target}
	job.File = imageDir + filepath.Base(job.File)
	if job.DriverFile != "" {
		job.DriverFile = driverFile
	}
	if job.Target != "" {
		job.Target = sandbox.OutputDir
	}
	folders := job.Folders
	job.Folders = make([]string, len(folders))
	for i, folder := range folders {
		if folder != "" {
			job.Folders[i] = fmt.Sprintf("/.pollux-storage-%02d", slices.Index(folders, folder))
			back = append(back, job.Folders[i], folder)
		}
	}
	return job, strings.NewReplacer(back...)
}

// untrustedSuffix marks the directories that the sandbox writes to.
const untrustedSuffix = ".untrusted"

// importInSandbox is the privileged part of an import. It reads neither the image nor the reports.
func importInSandbox(ctx context.Context, job images.ImportJob, reports io.Writer) error {
	// The daemon's OOM score protects guests. When memory runs out, an import must be killed first.
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0); err != nil {
		return err
	}
	job.NoFUSE = unix.Access("/dev/fuse", unix.R_OK|unix.W_OK) != nil
	input, err := json.Marshal(job)
	if err != nil {
		return err
	}
	inside, _ := sandboxPaths(job)
	run := sandbox.Job{Args: []string{images.ImportCommand}, Stdin: input, Stdout: reports, Inputs: map[string]string{inside.File: job.File}}
	if job.DriverFile != "" {
		run.Inputs[inside.DriverFile], run.Nested = job.DriverFile, true
	}
	if job.Target != "" {
		run.Output, run.Nested = job.Target+untrustedSuffix, run.Nested || !job.NoFUSE
	}
	run.MoreOutputs = map[string]string{}
	for i, folder := range job.Folders {
		if folder != "" {
			run.MoreOutputs[inside.Folders[i]] = folder + untrustedSuffix
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, output := range append(slices.Collect(maps.Values(run.MoreOutputs)), run.Output) {
		if output != "" {
			go func() { cancel(relayClaim(ctx, output)) }()
		}
	}
	if err := sandbox.Reexec(ctx, run); err != nil {
		return cmp.Or(context.Cause(ctx), explainSandbox(err))
	}
	if job.Target == "" {
		return nil
	}
	for _, output := range run.MoreOutputs {
		if err := collectDisks(output, strings.TrimSuffix(output, untrustedSuffix)); err != nil {
			return err
		}
	}
	return collectDisks(run.Output, job.Target)
}

func explainSandbox(err error) error {
	failure, ran := errors.AsType[*sandbox.Failure](err)
	switch {
	case !ran:
		return fmt.Errorf("%w. Run the daemon as root with all capabilities or, if you trust the image, use `pollux guest import`", err)
	case failure.Code < 0:
		return errors.New("the importer was killed: check the kernel log for a lack of memory, and import again")
	case strings.Contains(failure.Stderr, "out of memory"), strings.Contains(failure.Stderr, "allocate memory"):
		return fmt.Errorf("the import needs more than %d GiB of memory: if you trust the image, use `pollux guest import`", sandbox.JobMemory>>30)
	}
	return err
}

// collectDisks moves the disks, and nothing else, to a directory that the sandbox never had access to.
func collectDisks(output, target string) error {
	if err := os.Mkdir(target, 0o700); err != nil {
		return err
	}
	for i := range raftstate.MaxDisks {
		name := fmt.Sprintf("disk%d.raw", i)
		err := sandbox.Reclaim(filepath.Join(output, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := durable.Rename(filepath.Join(output, name), filepath.Join(target, name)); err != nil {
			return err
		}
	}
	return nil
}
