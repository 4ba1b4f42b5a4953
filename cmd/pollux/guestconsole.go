package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	consoleBacklogBytes  = 4 << 10         // earlier output that is shown first
	consoleWait          = 5 * time.Second // how long one request waits for more output
	consoleRetryInterval = 250 * time.Millisecond
	consoleOutageTimeout = time.Minute           // how long requests may fail, as during a failover
	consoleKeyInterval   = 60 * time.Millisecond // pause between input requests, which members rate limit
)

func (p *app) guestConsoleCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "console NAME",
		Short: "Connect to a guest's serial console",
		Long: `On a terminal, all keys go to the guest. Press Ctrl-] or Ctrl-A x to disconnect, and Ctrl-A Ctrl-A to send Ctrl-A. The
connection works from any member and survives failovers and switchovers. It requires the operator or administrator role,
and the event log records who typed.`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			c, name := p.client(), args[0]
			at, err := c.GuestConsole(cmd.Context(), name, consoleBacklogBytes)
			if err != nil {
				return err
			}
			t, err := openTerminal(os.Stdin, os.Stdout, false, "disconnects")
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, t.Close()) }()
			ctx, cancel := context.WithCancel(cmd.Context())
			defer cancel()
			go func() {
				defer cancel()
				select {
				case <-t.done():
				case <-ctx.Done():
				}
			}()
			in := t.input()
			defer in.Close()
			go forwardKeys(ctx, in, func(text string) {
				if err := c.TypeOnConsole(ctx, name, console.TypeRequest{Text: text, Operator: operator()}); err != nil && ctx.Err() == nil {
					t.print(fmt.Appendf(nil, "\r\npollux: your last input may not have been delivered: %s\r\n", textfmt.Text(err.Error())))
				}
			})
			t.print([]byte(at.Text))
			return followConsole(ctx, c, name, at, t.print)
		},
	}
}

// followConsole prints a guest's console output until ctx is done.
func followConsole(ctx context.Context, c *console.Client, name string, at *console.GuestConsole, print func([]byte)) error {
	for lastReply := time.Now(); ctx.Err() == nil; {
		more, err := c.FollowConsole(ctx, name, at, consoleWait)
		switch {
		case err == nil:
			print([]byte(more.Text))
			at, lastReply = more, time.Now()
		case errors.Is(err, &console.Error{Code: console.CodeNoSuchGuest}) || errors.Is(err, &console.Error{Code: console.CodeForbidden}) ||
			time.Since(lastReply) > consoleOutageTimeout && ctx.Err() == nil:
			return err
		default:
			throttle.Sleep(ctx, consoleRetryInterval)
		}
	}
	return nil
}

// forwardKeys sends typed input, never splitting a UTF-8 character.
func forwardKeys(ctx context.Context, in io.Reader, send func(text string)) {
	var rest []byte
	for b := make([]byte, 4000); ; {
		n, err := in.Read(b)
		if err != nil {
			return
		}
		rest = append(rest, b[:n]...)
		whole := textfmt.WholeRunes(rest)
		if len(whole) == 0 {
			continue
		}
		send(string(whole))
		rest = append([]byte{}, rest[len(whole):]...)
		if !throttle.Sleep(ctx, consoleKeyInterval) {
			return
		}
	}
}
