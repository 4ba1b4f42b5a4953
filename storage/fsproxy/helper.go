package fsproxy

import (
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// helperName is the helper's argv[0].
const helperName = "pollux-fsproxy"

// The helper starts before main, so that it also works in programs that embed a daemon.
func init() {
	if len(os.Args) == 1 && os.Args[0] == helperName {
		runHelper()
		os.Exit(0)
	}
}

// runHelper serves the connections that arrive on standard input, until the parent exits.
func runHelper() {
	var sessions sync.WaitGroup
	for oob := make([]byte, unix.CmsgSpace(4)); ; {
		n, oobn, _, _, err := unix.Recvmsg(0, make([]byte, 1), oob, 0)
		if err == unix.EINTR {
			continue
		} else if n <= 0 {
			break
		}
		messages, _ := unix.ParseSocketControlMessage(oob[:oobn]) // without its descriptor the session fails
		for _, m := range messages {
			fds, _ := unix.ParseUnixRights(&m)
			for _, fd := range fds {
				if conn, err := unixConn(fd); err == nil {
					sessions.Go(func() { serve(conn) })
				}
			}
		}
	}
	time.AfterFunc(gracePeriod, func() { os.Exit(1) })
	sessions.Wait()
}

var helper struct {
	sync.Mutex
	process *os.Process
	control *net.UnixConn // to its standard input
}

// dial connects to the helper, and starts it if it is not running.
func dial() (*net.UnixConn, error) {
	conn, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	helper.Lock()
	defer helper.Unlock()
	send := func() error {
		_ = helper.control.SetDeadline(time.Now().Add(recoveryWait))
		_, _, err := helper.control.WriteMsgUnix([]byte{0}, unix.UnixRights(int(theirs.Fd())), nil)
		return err
	}
	if helper.control != nil {
		if send() == nil {
			return conn, nil
		}
		helper.control.Close()
	}
	if helper.control, err = startHelper(); err == nil {
		err = send()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func startHelper() (*net.UnixConn, error) {
	control, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	// It gets no output: a stuck helper would keep the parent's pipes open.
	cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{helperName}, Stdin: theirs, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	if err := cmd.Start(); err != nil {
		control.Close()
		return nil, err
	}
	helper.process = cmd.Process
	go func() { _ = cmd.Wait() }() // its sessions report its exit
	return control, nil
}

func socketPair() (*net.UnixConn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	conn, err := unixConn(fds[0])
	if err != nil {
		unix.Close(fds[1])
		return nil, nil, err
	}
	return conn, os.NewFile(uintptr(fds[1]), helperName), nil
}

// unixConn takes ownership of fd.
func unixConn(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), helperName)
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}
