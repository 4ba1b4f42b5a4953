package support

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// GuestDataCall is the name of the RPC by which members request a host's GuestData.
	GuestDataCall = "support-guest-data"

	processTimeout = 10 * time.Second
	// processStagger spaces out the requests to processes, so that none waits for a hung one.
	processStagger = 20 * time.Millisecond
)

func processName(p *process.Process) string {
	return strings.TrimSuffix(filepath.Base(p.LogPath()), ".log")
}

func processSources(processes []*process.Process) (all []source) {
	for i, p := range processes {
		all = append(all,
			source{guestLogDir + processName(p) + ".machine.txt", func(ctx context.Context) (string, error) {
				throttle.Sleep(ctx, time.Duration(i)*processStagger)
				return describeVM(ctx, p, false)
			}},
			source{guestLogDir + processName(p) + ".threads.txt", func(ctx context.Context) (string, error) {
				throttle.Sleep(ctx, time.Duration(i)*processStagger)
				return threads(p.PID())
			}})
	}
	return all
}

func describeVM(ctx context.Context, p *process.Process, guestData bool) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, processTimeout)
	defer cancel()
	_, status, known := p.LastReport()
	header := ""
	if known {
		header = fmt.Sprintf("role=%s mode=%s term=%d status_age_ms=%d\n\n", status.Role, status.Mode, status.Term, p.StatusAge().Milliseconds())
	}
	text, err := p.Diagnose(ctx, guestData)
	return Log([]byte(header + text)), err
}

// threads lists where each thread of a process is waiting. It reads /proc, so it also works for a hung process.
func threads(pid int) (string, error) {
	dir := fmt.Sprintf("/proc/%d/task", pid)
	tasks, err := os.ReadDir(dir)
	var out strings.Builder
	for _, task := range tasks {
		read := func(name string) string {
			b, _ := os.ReadFile(filepath.Join(dir, task.Name(), name)) // the thread may have exited
			return strings.TrimSpace(string(b))
		}
		_, state, _ := strings.Cut(read("status"), "\nState:\t")
		state, _, _ = strings.Cut(state, "\n")
		fmt.Fprintf(&out, "%s %q %s wchan=%s schedstat=%s\n", task.Name(), read("comm"), state, read("wchan"), read("schedstat"))
		if strings.HasPrefix(state, "D") {
			fmt.Fprintln(&out, read("stack"))
		}
	}
	return out.String(), err
}

// firmwarePackages lists the installed versions, since OVMF's image does not have its own.
func firmwarePackages(ctx context.Context) (string, error) {
	var all []byte
	for _, args := range [][]string{{"dpkg-query", "--show", "ovmf", "seabios", "swtpm"}, {"rpm", "--query", "edk2-ovmf", "seabios-bin", "swtpm"}} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.WaitDelay = time.Second
		if all, _ = cmd.Output(); len(all) > 0 { // it fails if any of them is not installed
			break
		}
	}
	return Log(all), nil
}

// GuestData collects what Collect leaves out about a guest: serial output, general registers and the screen. The caller
// has audited it.
func GuestData(ctx context.Context, cfg *config.Config, guest string, hasScreen bool, processes []*process.Process) hostinfo.Support {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	all := []source{{"serial.txt", func(context.Context) (string, error) { return serial(disks.ConsoleLog(cfg.GuestDir(guest))) }}}
	for _, p := range processes {
		if p.Guest != guest {
			continue
		}
		name := strings.TrimPrefix(processName(p), guest+"-")
		all = append(all, source{name + ".machine.txt", func(ctx context.Context) (string, error) { return describeVM(ctx, p, true) }})
		if _, status, _ := p.LastReport(); hasScreen && status.Role == ipc.RolePrimary {
			all = append(all, source{screenFile, func(ctx context.Context) (string, error) { return screen(ctx, p) }})
		}
	}
	return gather(ctx, all)
}

func serial(path string) (string, error) {
	b, err := tail(path, ipc.MaxConsoleBytes)
	if errors.Is(err, os.ErrNotExist) { // the guest has not run here
		return "", nil
	}
	var out strings.Builder
	for line := range strings.Lines(string(b)) {
		fmt.Fprintln(&out, textfmt.Text(strings.TrimRight(line, "\r\n")))
	}
	return out.String(), err
}

// screenFile is the only binary file.
const screenFile = "screen.png"

func screen(ctx context.Context, p *process.Process) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, processTimeout)
	defer cancel()
	a, err := p.RequestScreen(ctx, ipc.ScreenRequest{})
	if err != nil {
		return "", err
	}
	if a.Update == nil || len(a.Update.Parts) != 1 {
		return "", fmt.Errorf("no screenshot: %s", a.Error)
	}
	return base64.StdEncoding.EncodeToString(a.Update.Parts[0].PNG), nil
}
