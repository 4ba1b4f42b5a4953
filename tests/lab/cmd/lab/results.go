package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// results is a directory of an emulated host with files that are to be fetched to this machine.
type results struct{ there, here string }

// runWithResults runs a benchmark, and fetches the files that its options ask for.
func runWithResults(ctx context.Context, m *emulator.Machine, argv []string) error {
	argv, wanted := resultOptions(argv)
	err := m.Run(ctx, emulator.Command{Argv: argv, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr})
	for _, r := range wanted {
		if failed := r.fetch(ctx, m); failed != nil {
			logf("lab: %v", failed)
			err = cmp.Or(err, failed)
		}
	}
	return err
}

// resultOptions makes a command write its files into directories of the host that it runs on, and returns those
// directories.
func resultOptions(args []string) (inHost []string, wanted []results) {
	for i := 0; i < len(args); i++ {
		option, dir, joined := strings.Cut(args[i], "=")
		if option != "--profile" && option != "--plots" || !joined && i+1 == len(args) {
			inHost = append(inHost, args[i])
			continue
		}
		if !joined {
			i++
			dir = args[i]
		}
		r := results{there: "/results/" + strings.TrimLeft(option, "-"), here: dir}
		inHost, wanted = append(inHost, option, r.there), append(wanted, r)
	}
	return inHost, wanted
}

// fetch copies the files to this machine.
func (r results) fetch(ctx context.Context, m *emulator.Machine) error {
	names, err := m.Exec(ctx, nil, "ls", r.there)
	if err != nil {
		return fmt.Errorf("list the files for %s: %w", r.here, err)
	}
	if err := os.MkdirAll(r.here, 0o755); err != nil {
		return err
	}
	var errs []error
	for name := range strings.FieldsSeq(names) {
		errs = append(errs, m.Get(ctx, path.Join(r.there, name), filepath.Join(r.here, name)))
	}
	return errors.Join(errs...)
}
