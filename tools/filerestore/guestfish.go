package filerestore

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/sandbox"
)

// Size limits in bytes for an error message, an ordinary result, and all names in a folder.
const maxMessage, maxResult, maxNames = 500, 64 << 10, 128 << 20

// guestfish runs libguestfs commands, one at a time.
type guestfish struct {
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *bufio.Reader
	stderr *os.File
	broken bool // a command's output was not read to its end
}

func startGuestfish(ctx context.Context, box *sandbox.Box) (*guestfish, error) {
	stderr, childStderr, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childStderr.Close()
	g := &guestfish{stderr: stderr}
	var stdout io.Reader
	var errIn, errOut error
	g.cmd, err = box.Start(ctx, func(cmd *exec.Cmd) {
		g.stdin, errIn = cmd.StdinPipe()
		stdout, errOut = cmd.StdoutPipe()
		cmd.Stderr = childStderr
		cmd.Env = sandbox.GuestfsEnv()
	}, "guestfish", "--no-progress-bars")
	if err = cmp.Or(err, errIn, errOut); err != nil {
		stderr.Close()
		return nil, err
	}
	g.stdout = bufio.NewReaderSize(stdout, 64<<10)
	return g, nil
}

func (g *guestfish) close() {
	_ = g.cmd.Process.Kill() // its PID namespace ends with it
	_ = g.cmd.Wait()
	g.stderr.Close()
}

func (g *guestfish) alive() bool {
	_, err := g.run("ping-daemon")
	return err == nil
}

// stream runs a command and passes its output to use. Arguments are hex-escaped, so that none can be parsed as syntax.
// The output ends at a random marker, which the appliance never sees.
func (g *guestfish) stream(use func(io.Reader) error, command string, args ...string) error {
	if g.broken {
		return errExited
	}
	line, marker := []byte("-"+command), rand.Text() // with the hyphen, guestfish survives an error
	for _, arg := range args {
		line = append(line, ` "`...)
		for _, b := range []byte(arg) {
			line = fmt.Appendf(line, `\x%02x`, b)
		}
		line = append(line, '"')
	}
	_, _ = g.stdin.Write(fmt.Appendln(append(line, '\n'), "echo", marker)) // if this fails, so does the read
	out := &delimited{from: g.stdout, marker: []byte(marker + "\n")}
	err := use(out)
	if err == nil {
		_, err = io.Copy(io.Discard, out)
	}
	g.broken = !out.done
	if message := g.message(args); message != "" {
		return errors.New(textfmt.Short(message, maxMessage))
	}
	return err
}

var noise = regexp.MustCompile(`(?m)^libguestfs: warning: .*|^(\*stdin\*:\d+: )?libguestfs: error: `)

// message returns the pending output on standard error. Errors end up in support bundles, so it omits the guest's
// paths.
func (g *guestfish) message(args []string) string {
	text, n := make([]byte, maxResult), 0
	if conn, err := g.stderr.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { n, _ = unix.Read(int(fd), text) }) // the pipe is non-blocking
	}
	message := noise.ReplaceAllString(string(text[:max(n, 0)]), "")
	if len(args) > 0 && len(args[0]) > 1 && args[0][0] == '/' {
		message = strings.ReplaceAll(message, args[0], "the path")
	}
	return strings.Join(strings.Fields(message), " ")
}

func (g *guestfish) run(command string, args ...string) (string, error) {
	out, err := g.output(maxResult, command, args...)
	return strings.TrimSuffix(out, "\n"), err
}

func (g *guestfish) output(limit int64, command string, args ...string) (string, error) {
	var out strings.Builder
	err := g.stream(func(r io.Reader) error {
		if _, err := io.CopyN(&out, r, limit+1); err != io.EOF {
			return cmp.Or(err, fmt.Errorf("the result of %s is larger than %s", command, textfmt.Size(uint64(limit))))
		}
		return nil
	}, command, args...)
	return out.String(), err
}

var errExited = errors.New("libguestfs has exited")

// delimited reads up to a marker, and consumes the marker.
type delimited struct {
	from   *bufio.Reader
	marker []byte
	done   bool
}

func (d *delimited) Read(p []byte) (int, error) {
	if d.done {
		return 0, io.EOF
	}
	if _, err := d.from.Peek(len(d.marker)); err != nil {
		return 0, errExited
	}
	window, _ := d.from.Peek(min(d.from.Buffered(), len(p)+len(d.marker)))
	n := bytes.Index(window, d.marker)
	if n == 0 {
		d.done = true
		_, _ = d.from.Discard(len(d.marker))
		return 0, io.EOF
	}
	if n < 0 {
		n = len(window) - len(d.marker) + 1
	}
	return d.from.Read(p[:min(n, len(p))])
}
