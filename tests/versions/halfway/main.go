// Command halfway upgrades a pair of hosts and a witness from one version of Pollux to another while guests are in use, and has each version
// take the guests over from the other one in between:
//
//	halfway --before FILE --now FILE --order replicas|witness --logs DIR [--kernel FILE --initrd FILE]
//
// It ends with 0 if no connection has ended and all is there that was acknowledged, and leaves the members' Raft logs in DIR. tests/lab has the tests
// that run it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/testbed"
)

func main() {
	var h half
	flag.StringVar(&h.before, "before", "", "the binary of the version from which the pair is upgraded")
	flag.StringVar(&h.now, "now", "", "the binary of the other version")
	flag.StringVar(&h.kernel, "kernel", "", "of a second guest: a stock one")
	flag.StringVar(&h.initrd, "initrd", "", "of that guest: the lab's small one (tests/lab/probe)")
	flag.StringVar(&h.cmdline, "cmdline", "", "its kernel's command line")
	flag.StringVar(&h.order, "order", "replicas", "who is upgraded first: replicas (the host that holds them) or witness")
	flag.StringVar(&h.logs, "logs", "", "a directory for the members' logs")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	code, err := run(ctx, &h)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "halfway:", err)
	}
	os.Exit(code)
}

func run(ctx context.Context, h *half) (int, error) {
	switch {
	case flag.NArg() > 0:
		return 2, fmt.Errorf("%q is too much", flag.Arg(0))
	case h.before == "" || h.now == "" || h.logs == "":
		return 2, errors.New("--before, --now and --logs are needed")
	case orders[h.order] == nil:
		return 2, fmt.Errorf("--order %s: replicas or witness", h.order)
	case !testbed.InSession():
		code, err := testbed.Isolate(ctx)
		if err != nil {
			return 1, err
		}
		return code, nil
	}
	testbed.Binary, testbed.InitCommand = h.now, []string{"demo", "keeper"}
	if err := h.run(ctx); err != nil {
		return 1, err
	}
	return 0, nil
}
