package ipc

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// A confined process can't open host files. If a command needs one, the daemon opens it and passes the descriptor
// (unix(7), SCM_RIGHTS). Only the process accepts files: the kernel drops any that are sent to the daemon.

// errFiles means that the connection can't pass files.
var errFiles = errors.New("only a Unix socket carries open files")

// fileReader reads from a Unix socket, and keeps the last file received.
type fileReader struct {
	c    *net.UnixConn
	file *os.File
}

func (r *fileReader) Read(p []byte) (int, error) {
	oob := make([]byte, unix.CmsgSpace(4*4))
	n, oobn, _, _, err := r.c.ReadMsgUnix(p, oob)
	if oobn > 0 {
		r.keep(oob[:oobn])
	}
	return n, err
}

func (r *fileReader) keep(oob []byte) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return
	}
	for i := range messages {
		fds, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			continue
		}
		for _, fd := range fds {
			if r.file != nil {
				r.file.Close()
			}
			r.file = os.NewFile(uintptr(fd), "from the daemon")
		}
	}
}

// take returns the file of the message just read, or nil.
func (r *fileReader) take() *os.File {
	f := r.file
	r.file = nil
	return f
}

// AcceptFiles makes Receive accept files attached to messages. Call it before Receive.
func (c *Conn) AcceptFiles() {
	if u, ok := c.c.(*net.UnixConn); ok {
		c.files = &fileReader{c: u}
		c.r = c.files
	}
}

// sendFile sends b with f attached.
func (c *Conn) sendFile(b []byte, f *os.File) error {
	u, ok := c.c.(*net.UnixConn)
	if !ok {
		return errFiles
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return fmt.Errorf("send a file: %w", err)
	}
	var n int
	err = errors.Join(raw.Control(func(fd uintptr) {
		n, _, err = u.WriteMsgUnix(b, unix.UnixRights(int(fd)), nil)
	}), err)
	if err == nil && n < len(b) {
		_, err = u.Write(b[n:])
	}
	return err
}
