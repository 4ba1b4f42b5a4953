// Pollux keeps a virtual machine running when its host fails. This one binary contains the host and witness daemons,
// the data-plane processes that run guests, and the command line.
//
// Commands write results to standard output and errors to standard error. The exit codes are documented and stable.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}
