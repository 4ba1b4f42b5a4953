// Command servers measures what protection costs stock Debian servers, Orthanc (DICOM) and PostgreSQL: the same clients ask the same guest
// alone and protected. It runs on a lab host that has the guest's image as its disk: go run ./tests/lab/cmd/lab servers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/trial/testbed"
)

func main() {
	var o options
	flag.StringVar(&o.server, "server", serverPostgres, "which server the guest's image has: "+serverPostgres+" or "+serverDICOM)
	flag.IntVar(&o.rounds, "rounds", 1, "how often each is measured")
	flag.StringVar(&o.cmdline, "cmdline", "", "the guest's kernel command line")
	flag.StringVar(&o.output, "o", "table", "how the result is written: table or json")
	flag.IntVar(&o.images, "images", 500, serverDICOM+": images of a study")
	flag.IntVar(&o.side, "side", 128, serverDICOM+": pixels of an image's edge")
	flag.BoolVar(&o.noDelay, "nodelay", false, serverDICOM+": client and server send small segments at once (TCP_NODELAY), as Debian's don't")
	flag.IntVar(&o.transactions, "transactions", 2000, serverPostgres+": that many reading ones, and a quarter of it writing ones")
	flag.StringVar(&o.only, "only", "", "measure only cases with this in their name")
	flag.StringVar(&o.profile, "profile", "", "a directory for profiles, and for a budget of where the time goes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, unix.SIGTERM)
	code, err := run(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "servers:", err)
	}
	os.Exit(code)
}

// options say what is measured.
type options struct {
	server, cmdline, output, only, profile string
	rounds                                 int

	images, side int
	noDelay      bool

	transactions int
}

func (o options) check() error {
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("%q is too much", flag.Arg(0))
	case o.server != serverPostgres && o.server != serverDICOM:
		return fmt.Errorf("--server %s: %s or %s", o.server, serverPostgres, serverDICOM)
	case o.output != "table" && o.output != "json":
		return fmt.Errorf("-o %s: table or json", o.output)
	case o.images < 1 || o.side < 1 || o.rounds < 1 || o.transactions < 1:
		return errors.New("--images, --side, --rounds, --transactions: at least 1")
	}
	return nil
}

func run(ctx context.Context, o options) (int, error) {
	if err := o.check(); err != nil {
		return 2, err
	}
	if !testbed.InSession() {
		code, err := testbed.Isolate(ctx)
		if err != nil {
			return 1, err
		}
		return code, nil
	}
	testbed.Program, testbed.KeeperCommand = "/bin/pollux", []string{"demo", "keeper"}
	if err := newComparison(o).run(ctx); err != nil {
		return 1, err
	}
	return 0, nil
}
