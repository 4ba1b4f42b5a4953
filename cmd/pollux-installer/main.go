// Command pollux-installer runs at the console of a machine that has started from the appliance's medium, and is on no other.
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
	signal.Ignore(syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTSTP) // a slip of the hand leaves no half of a system
	in := &appliance.Installer{Hardware: appliance.Server{}, In: bufio.NewReader(os.Stdin), Out: os.Stdout, Secret: func() (string, error) {
		b, err := term.ReadPassword(syscall.Stdin)
		return string(b), err
	}}
	if err := in.Run(context.Background()); err != nil {
		fmt.Fprintf(os.Stderr, "\nNot installed: %s\n", textfmt.Lines(err.Error()))
		os.Exit(1)
	}
}
