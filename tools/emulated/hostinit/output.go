package hostinit

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// outputTimeout is how long to wait for more output after a command has exited. Its descendants may keep the pipes open
// indefinitely.
const outputTimeout = time.Second

// startRelayed starts a command. wait returns once all of the command's output has been relayed, however long that
// takes. exec.Cmd.WaitDelay would drop what a slow channel has not accepted yet.
func startRelayed(cmd *exec.Cmd, stdout, stderr io.Writer) (wait func() error, err error) {
	var relays sync.WaitGroup
	var pipes []*os.File
	for from, to := range map[*io.Writer]io.Writer{&cmd.Stdout: stdout, &cmd.Stderr: stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return nil, err
		}
		defer w.Close()
		*from, pipes = w, append(pipes, r)
		relays.Go(func() { relay(to, r) })
	}
	return func() error {
		err := cmd.Wait()
		for _, p := range pipes {
			_ = p.SetReadDeadline(time.Now().Add(outputTimeout)) // fails if its relay has already finished
		}
		relays.Wait()
		return err
	}, cmd.Start()
}

// relay copies from pipe until EOF. If the pipe's deadline passes first, it still copies what is buffered by then.
func relay(to io.Writer, pipe *os.File) {
	defer pipe.Close()
	if _, err := io.Copy(to, pipe); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = pipe.SetReadDeadline(time.Time{})
		left, _ := unix.IoctlGetInt(int(pipe.Fd()), unix.TIOCINQ)
		_, _ = io.CopyN(to, pipe, int64(left))
	}
}
