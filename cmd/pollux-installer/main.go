// Command pollux-installer installs the appliance interactively, on the console of a server that has booted from the
// installation medium. It exists only on that medium.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/appliance"
	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

func main() {
	if _, err := os.Stat(installplan.Source); err != nil || len(os.Args) > 1 {
		fmt.Fprintln(os.Stderr, "pollux-installer takes no arguments and runs only from the installation image built by `make appliance`")
		os.Exit(2)
	}
	// A stray key press must not leave a half-installed system.
	signal.Ignore(syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTSTP)
	in := &appliance.Installer{Hardware: appliance.Server{}, In: bufio.NewReader(os.Stdin), Out: os.Stdout, Secret: func() (string, error) {
		b, err := term.ReadPassword(syscall.Stdin)
		return string(b), err
	}}
	if err := in.Run(context.Background()); err != nil {
		fmt.Fprintf(os.Stderr, "\nNot installed: %s\n", textfmt.Lines(err.Error()))
		os.Exit(1)
	}
}
