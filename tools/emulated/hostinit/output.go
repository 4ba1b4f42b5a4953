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

// strayLimit is how long a command's output is waited for after its end. What it has left behind may hold that open for good.
const strayLimit = time.Second

// startRelayed starts a command. Its wait returns when all that the command has written is passed on, however long that takes.
// exec.Cmd.WaitDelay would drop what a slow line has not taken yet.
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
			_ = p.SetReadDeadline(time.Now().Add(strayLimit)) // fails where its relay has ended
		}
		relays.Wait()
		return err
	}, cmd.Start()
}

// relay copies until a pipe ends. If its deadline comes first, it still copies what is in the pipe by then.
func relay(to io.Writer, pipe *os.File) {
	defer pipe.Close()
	if _, err := io.Copy(to, pipe); errors.Is(err, os.ErrDeadlineExceeded) {
		_ = pipe.SetReadDeadline(time.Time{})
		left, _ := unix.IoctlGetInt(int(pipe.Fd()), unix.TIOCINQ)
		_, _ = io.CopyN(to, pipe, int64(left))
	}
}
