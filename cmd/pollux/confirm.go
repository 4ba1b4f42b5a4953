package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// confirm makes the operator retype an object's name before a dangerous operation. Without a terminal, --yes is
// required. It returns the name, for the request's Confirm field.
func confirm(cmd *cobra.Command, yes bool, kind, name, danger string) (string, error) {
	if err := confirmBy(cmd, yes, "the "+kind+"'s name", name, danger); err != nil {
		return "", err
	}
	return name, nil
}

// confirmBy makes the operator type word, which the prompt describes as what.
func confirmBy(cmd *cobra.Command, yes bool, what, word, danger string) error {
	if yes {
		return nil
	}
	if !canPrompt(cmd) {
		return console.Errorf(console.CodeNeedsConfirmation, "%s; confirm with --yes", danger)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s.\nType %s (%s) to continue: ", textfmt.Text(danger), what, textfmt.Text(word))
	line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	noticeOf(cmd.ErrOrStderr()).answered()
	if err != nil && err != io.EOF {
		return fmt.Errorf("read the confirmation: %w", err)
	}
	if strings.TrimSpace(line) != word {
		return console.Errorf(console.CodeNeedsConfirmation, "not confirmed; nothing was changed")
	}
	return nil
}

// canPrompt reports whether standard input is a terminal.
func canPrompt(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && isTerminal(in)
}

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}
