package testbed

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// initRequest asks a machine's init process to start a command. The init process also reaps every process of the
// machine (a data plane outlives its daemon and is reparented to it), and exits with the session. Requests and
// responses are JSON values on its standard input and output.

type initRequest struct {
	ID   int      `json:"id"`
	Argv []string `json:"argv"`
	Log  string   `json:"log"` // receives standard output and standard error
}

type initResponse struct {
	ID     int    `json:"id"`
	PID    int    `json:"pid,omitempty"`    // set once it has started; in the machine's PID namespace
	Failed string `json:"failed,omitempty"` // why it could not be started
	Ended  string `json:"ended,omitempty"`  // its exit status
}

// RunInit runs a machine's init process.
func RunInit(in io.Reader, out io.Writer) error {
	if os.Getpid() != 1 {
		return errors.New("the init process must be started by the lab, as the first process of its namespaces")
	}
	if err := setUpMounts(); err != nil {
		return err
	}
	died := make(chan os.Signal, 16)
	signal.Notify(died, unix.SIGCHLD)

	var mu sync.Mutex // guards children and out
	children := make(map[int]int)
	encoder := json.NewEncoder(out)
	// If the session has stopped reading, it is about to exit, and this process with it.
	respond := func(w initResponse) { _ = encoder.Encode(w) }
	go func() {
		for range died {
			for {
				var status unix.WaitStatus
				pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
				if err != nil || pid <= 0 {
					break
				}
				mu.Lock()
				if id, ok := children[pid]; ok {
					delete(children, pid)
					respond(initResponse{ID: id, Ended: describeStatus(status)})
				}
				mu.Unlock()
			}
		}
	}()

	decoder := json.NewDecoder(bufio.NewReader(in))
	for {
		var o initRequest
		if err := decoder.Decode(&o); err != nil {
			if errors.Is(err, io.EOF) {
				return nil // the kernel then kills the rest of the machine
			}
			return fmt.Errorf("read a request: %w", err)
		}
		mu.Lock() // so that a child is registered before its exit is handled
		pid, err := spawn(o)
		if err != nil {
			respond(initResponse{ID: o.ID, Failed: err.Error()})
		} else {
			children[pid] = o.ID
			respond(initResponse{ID: o.ID, PID: pid})
		}
		mu.Unlock()
	}
}

func spawn(o initRequest) (int, error) {
	log, err := os.OpenFile(o.Log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open the log: %w", err)
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	return syscall.ForkExec(o.Argv[0], o.Argv, &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: []uintptr{null.Fd(), log.Fd(), log.Fd()},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
}

func describeStatus(s unix.WaitStatus) string {
	switch {
	case s.Exited():
		return fmt.Sprintf("exit status %d", s.ExitStatus())
	case s.Signaled():
		return "signal " + unix.SignalName(s.Signal())
	}
	return fmt.Sprintf("status %#x", uint32(s))
}
