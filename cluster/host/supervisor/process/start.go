package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// modTime returns a file's modification time, or the current time if stat fails.
func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Now()
	}
	return info.ModTime()
}

// spawn starts a process in its own session, so that it outlives the daemon. The control connection ends with ctx.
func spawn(ctx context.Context, argv []string, cfg ipc.ProcessConfig, dir string, log *zap.Logger, events func(any)) (*Process, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the directory for processes: %w", err)
	}
	base := filepath.Join(dir, fmt.Sprintf("%s-%016x", cfg.Guest, uint64(cfg.ProcessID.Incarnation)))
	cfg.ControlSocket, cfg.AgentSocket, cfg.LogFile = base+socketSuffix, base+agentSuffix, ""
	if len(cfg.ControlSocket) > 107 {
		return nil, fmt.Errorf("the path of a control socket would be too long for Linux (%s): choose a shorter run_dir", cfg.ControlSocket)
	}
	if err := writeConfig(base+configSuffix, cfg); err != nil {
		return nil, err
	}
	out, err := os.OpenFile(base+processSuffix, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600) // read access lets the process copy the part that it keeps
	if err != nil {
		return nil, fmt.Errorf("open the process's log: %w", err)
	}
	defer out.Close()
	rules, err := json.Marshal(cfg.BootFiles)
	if err != nil {
		return nil, fmt.Errorf("encode the rules for boot files: %w", err)
	}
	start := func(namespaces uintptr) (*exec.Cmd, error) {
		cmd := exec.Command(argv[0], append(slices.Clone(argv[1:]), "dataplane", "--config", base+configSuffix)...)
		cmd.Stdout, cmd.Stderr = out, out
		cmd.Env = append(os.Environ(), ipc.BootFilesVariable+"="+string(rules), fmt.Sprintf("%s=%t", ipc.TrustDevicesVariable, cfg.TrustDevices),
			ipc.StreamPortsVariable+"="+cfg.StreamPorts.String())
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Unshareflags: namespaces}
		if cfg.MemoryKey != nil {
			key, err := filledPipe(cfg.MemoryKey)
			if err != nil {
				return nil, err
			}
			defer key.Close()
			cmd.Stdin = key
		}
		return cmd, cmd.Start()
	}
	var cmd *exec.Cmd
	if cfg.Confine.Root == "" {
		cmd, err = start(0)
	} else if cmd, err = start(processNamespaces); err != nil && cfg.Confine.Mode != ipc.ConfineRequired {
		log.Warn("a process runs without a mount namespace", zap.String("guest", cfg.Guest), zap.Error(err))
		cfg.Confine.Root, cfg.Confine.Why = "", "this host's daemon can't create namespaces: "+err.Error()
		if err = writeConfig(base+configSuffix, cfg); err == nil {
			cmd, err = start(0)
		}
	}
	if err != nil {
		os.Remove(base + configSuffix)
		return nil, fmt.Errorf("start the data plane (%s): %w", argv[0], err)
	}
	p := newProcess(argv, cfg, base+configSuffix, log, events)
	p.proc = cmd.Process
	p.log.Info("process started", zap.Int("pid", p.proc.Pid))
	go func() {
		err := cmd.Wait()
		var exit *exec.ExitError
		switch {
		case err == nil:
			p.handleExit(0)
		case errors.As(err, &exit):
			p.handleExit(exit.ExitCode())
		default:
			p.handleExit(CodeUnknown)
		}
	}()
	go p.connectLoop(ctx)
	return p, nil
}

// filledPipe returns a pipe that holds content, which must be small. A process can read it even if the daemon dies.
func filledPipe(content []byte) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if _, err := w.Write(content); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func writeConfig(path string, cfg ipc.ProcessConfig) error {
	b, err := json.MarshalIndent(cfg, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the process's configuration: %w", err)
	}
	if err := renameio.WriteFile(path, append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("write the process's configuration: %w", err)
	}
	return nil
}

// errExited means that the process no longer exists.
var errExited = errors.New("the process has exited")

// watch starts to wait for the exit of a process that is not a child of this daemon.
func (p *Process) watch(pid int) error {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) {
		return errExited
	}
	if err != nil {
		return err
	}
	// The process may have exited, and its PID been reused, before the pidfd was opened.
	if pids, err := processesByConfig(); err != nil || pids[p.path] != pid {
		unix.Close(fd)
		if err == nil {
			err = errExited
		}
		return err
	}
	if p.proc, err = os.FindProcess(pid); err != nil {
		unix.Close(fd)
		return err
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	raw, err := f.SyscallConn()
	if err != nil {
		f.Close()
		return err
	}
	go func() {
		defer f.Close()
		// The pidfd becomes readable when the process exits.
		err := raw.Read(func(fd uintptr) bool {
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			return err == nil && n == 1
		})
		if err != nil {
			p.log.Error("watch a process", zap.Error(err))
			for unix.Kill(pid, 0) == nil {
				time.Sleep(time.Second) // no exit notification is available, so poll
			}
		}
		p.handleExit(CodeUnknown)
	}()
	return nil
}

func (p *Process) handleExit(code int) {
	p.mu.Lock()
	p.Code = code
	conn := p.conn
	commands := p.commands
	p.commands = nil
	p.backup = backup{}
	close(p.exited)
	p.mu.Unlock()
	p.dropCommands(commands)
	if conn != nil {
		conn.Close()
	}
	at := time.Now()
	p.log.Info("process ended", zap.Int("code", code))
	p.events(Exited{p})
	// Only after the event, which must not wait for a file system.
	p.removeFiles()
	if p.journal != "" && code != ipc.ExitDiskBusy {
		recordExit(filepath.Dir(p.journal), at)
	}
}

// recordExit records the exit time, so that the guest's next process attributes later disk changes to an administrator.
func recordExit(dir string, at time.Time) {
	_ = cbt.RecordExit(disks.Changes(dir), at) // the guest may have been deleted, or may never have had a replica
}

// ExitMessage returns the reason for the exit from the process's log, or "" if it logged none.
func (p *Process) ExitMessage() string {
	f, err := os.Open(p.LogPath())
	if err != nil {
		return ""
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	b := make([]byte, min(info.Size(), maxExitMessageBytes))
	if _, err := f.ReadAt(b, info.Size()-int64(len(b))); err != nil {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	for i, line := range lines {
		if message, ok := strings.CutPrefix(line, ipc.ExitMessagePrefix); ok {
			return strings.Join(append([]string{message}, lines[i+1:]...), "; ")
		}
	}
	return ""
}

// removeFiles removes the files of an exited process, but keeps the guest's newest logs.
func (p *Process) removeFiles() {
	base := strings.TrimSuffix(p.path, configSuffix)
	os.Remove(base + configSuffix)
	os.Remove(base + socketSuffix)
	os.Remove(base + agentSuffix)
	logs, err := filepath.Glob(filepath.Join(filepath.Dir(p.path), p.Guest+"-????????????????"+processSuffix))
	if err != nil || len(logs) <= logsKept {
		return
	}
	age := func(f string) time.Time {
		info, err := os.Stat(f)
		if err != nil {
			return time.Time{}
		}
		return info.ModTime()
	}
	slices.SortFunc(logs, func(a, b string) int { return age(a).Compare(age(b)) })
	for _, f := range logs[:len(logs)-logsKept] {
		os.Remove(f)
	}
}
