package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/display/vnc"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/vmm"
)

func (p *app) guestScreenCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "screen NAME SOCKET",
		Short: "Serve a guest's screen to VNC viewers",
		Long: `Serves the graphical display, keyboard and mouse on a private Unix socket until you press Ctrl-C. Viewers can connect
before the guest starts and stay connected across failovers and switchovers. The event log records who typed.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, name := p.client(), args[0]
			g, err := c.Guest(cmd.Context(), name)
			if err != nil {
				return err
			}
			// If the guest is not running, wait for it.
			err = c.TypeOnScreen(cmd.Context(), name, console.ScreenRequest{DryRun: true, Operator: operator()})
			if err != nil && (!g.Spec.Screen || !hasCode(err, console.CodeRefused)) {
				return err
			}
			l, err := listenForViewers(args[1])
			if err != nil {
				return err
			}
			ctx, end := context.WithCancelCause(cmd.Context())
			defer end(nil)
			fmt.Fprintf(cmd.OutOrStdout(), "serving the screen of %s on %s\n", name, textfmt.Text(args[1]))
			var stderrMu sync.Mutex
			err = vnc.Server{Source: remoteScreen{c, name, end}, Name: name, Notify: func(text string) {
				stderrMu.Lock()
				defer stderrMu.Unlock()
				fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Text(text))
			}}.Serve(ctx, l)
			if err == nil && cmd.Context().Err() == nil {
				return context.Cause(ctx)
			}
			return err
		},
	}
}

func (p *app) guestScreenshotCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "screenshot NAME FILE.png",
		Short:             "Save a screenshot of a guest",
		Long:              `The PNG file is readable only by you. Use - to write to standard output.`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			file := args[1]
			if file != "-" && !strings.EqualFold(filepath.Ext(file), ".png") { // so that only an image is ever overwritten
				return usagef("%s: expected a file name ending in .png, or - for standard output", file)
			}
			b, err := p.client().Screenshot(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if file == "-" {
				_, err = cmd.OutOrStdout().Write(b)
			} else {
				err = os.WriteFile(file, b, 0o600)
			}
			if err != nil {
				return fmt.Errorf("save the screenshot: %w", err)
			}
			return nil
		},
	}
}

func (p *app) guestKeysCommand() *cobra.Command {
	return withDryRun(&cobra.Command{
		Use:   "keys NAME KEY...",
		Short: "Send keystrokes to a guest that has a screen",
		Long: `Keys are pressed in sequence. The command returns once a failover can no longer lose them.

KEY is a lower-case letter, digit or symbol on a US keyboard, or one of esc, enter, tab, space, backspace, minus, f1 to
f12, up, down, left, right, home, end, pageup, pagedown, insert, del, menu, print, pause, capslock, numlock and
scrolllock. It can be prefixed with ctrl-, shift-, alt-, altgr- and win-.`,
		Args:              cobra.MinimumNArgs(2),
		ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			var all []display.Event
			for _, text := range args[1:] {
				events, err := display.ParseStroke(text)
				if err != nil {
					return usagef("%w", err)
				}
				all = append(all, events...)
			}
			c := p.client()
			// Fail at once if the daemon is unreachable.
			if err := c.TypeOnScreen(cmd.Context(), args[0], console.ScreenRequest{DryRun: true, Operator: operator()}); err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, &struct{}{}, err, "guest "+args[0]+": send the keys")
			}
			if err := display.NewInputQueue(remoteScreen{c, args[0], func(error) {}}).Send(cmd.Context(), all); err != nil {
				return fmt.Errorf("some or all keys may not have been delivered: %w", err)
			}
			return nil
		},
	})
}

// remoteScreen accesses a guest's screen through the API.
type remoteScreen struct {
	c     *console.Client
	guest string
	abort func(error) // called with an error that makes retrying pointless
}

func (s remoteScreen) Poll(ctx context.Context, after string, wait time.Duration) (*display.Update, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+consoleOutageTimeout/4) // a member that has lost power never responds
	defer cancel()
	p, err := s.c.Screen(ctx, s.guest, after, wait)
	return p, s.classify(err)
}

func (s remoteScreen) SendInput(ctx context.Context, in display.Input) error {
	return s.classify(s.c.TypeOnScreen(ctx, s.guest, console.ScreenRequest{ScreenInput: in, Operator: operator()}))
}

func (s remoteScreen) classify(err error) error {
	switch {
	case hasCode(err, console.CodeNoSuchGuest, console.CodeForbidden, console.CodeUnauthorized):
		s.abort(err)
	case hasCode(err, console.CodeUnavailable, console.CodeTimeout, console.CodeUnknown, console.CodeTooMany):
		return unavailableError{err}
	}
	return err
}

// unavailableError wraps an API error so that it also matches display.ErrUnavailable.
type unavailableError struct{ error }

func (e unavailableError) Unwrap() []error { return []error{e.error, display.ErrUnavailable} }

func hasCode(err error, codes ...console.Code) bool {
	var e *console.Error
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

// listenForViewers creates a Unix socket that only its owner can ever access. It replaces an existing file only if that
// is a stale socket.
func listenForViewers(path string) (net.Listener, error) {
	const maxPathBytes = 107
	if path == "" || path[0] == '@' || len(path) > maxPathBytes { // @ would be an abstract socket, open to all users
		return nil, usagef("%q: the socket path must be a file name of at most %d bytes", path, maxPathBytes)
	}
	if info, err := os.Lstat(path); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return nil, fmt.Errorf("%s already exists and is not a socket: choose another name", path)
		}
		if c, err := net.Dial("unix", path); err == nil {
			c.Close()
			return nil, fmt.Errorf("another program is listening on %s: stop it or choose another name", path)
		} else if errors.Is(err, syscall.ECONNREFUSED) {
			_ = os.Remove(path) // otherwise Listen fails with EADDRINUSE
		}
	}
	private := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		control := c.Control(func(fd uintptr) { err = syscall.Fchmod(int(fd), 0o600) })
		return errors.Join(control, err)
	}}
	l, err := private.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, fmt.Errorf("create the VNC socket: %w", err)
	}
	return l, nil
}

// serveScreen serves the screen of an unprotected VM over VNC, until end is called.
func serveScreen(ctx context.Context, m *vmm.Machine, socket string, report func(string)) (end func(), err error) {
	l, err := listenForViewers(socket)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	monitor := display.NewMonitor(m, display.Unprotected)
	var all sync.WaitGroup
	all.Go(func() { monitor.Run(ctx) })
	all.Go(func() {
		if err := (vnc.Server{Source: monitor, Name: "pollux vm run", Notify: report}).Serve(ctx, l); err != nil {
			report(err.Error())
		}
	})
	return func() { cancel(); all.Wait() }, nil
}
