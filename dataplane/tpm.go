package dataplane

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/dataplane/confine"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/replica/replicafsm"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/tpm"
	"github.com/pollux-ha/pollux/vmm/tpm/swtpm"
)

// TPMLauncherCommand is the hidden command of the helper process that starts swtpm for a data plane (package swtpm).
// Its arguments are the guest's name, for process listings, and a launcherConfig.
const TPMLauncherCommand = "dataplane-tpm"

const (
	launcherSocket = 3
	// tpmEventInterval rate-limits TPM events, because a guest may know a command that crashes swtpm.
	tpmEventInterval = time.Minute
	// A process with an unusable TPM polls its role often, since it counts as a replica until it exits. It requests a
	// switchover less often.
	tpmPollInterval     = 20 * time.Millisecond
	tpmEvacuateInterval = 5 * time.Second
)

// This compiles only if the Raft state and the machine agree on the size of the TPM's state.
const _ = uint(raftstate.TPMBytes-tpm.StateBytes) + uint(tpm.StateBytes-raftstate.TPMBytes)

type launcherConfig struct {
	Binary  string          `json:"program"`
	Confine ipc.Confinement `json:"confine"`
}

// RunTPMLauncher is the main function of a TPM launcher.
func RunTPMLauncher(config string) error {
	// Exit only with the data plane, which may need the TPM while its host shuts down.
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	var c launcherConfig
	if err := json.Unmarshal([]byte(config), &c); err != nil {
		return fmt.Errorf("this command is started by a data-plane process: %w", err)
	}
	return swtpm.Serve(os.NewFile(launcherSocket, "engine"), c.Binary, c.enterSandbox)
}

// enterSandbox confines a TPM launcher and thereby each swtpm, which parses guest input. They run as the guest's user, and
// see none of its files.
func (m launcherConfig) enterSandbox() error {
	c := m.Confine
	if c.Off() {
		return nil
	}
	r, err := confine.Apply(confine.Options{User: c.User, WithoutUser: "it has none", Root: c.Root, Without: c.Why, BinaryDir: filepath.Dir(m.Binary)})
	if gaps := r.Except(c.Without).Gaps(); err == nil && gaps != "" && c.Mode == ipc.ConfineRequired {
		err = fmt.Errorf("dataplane.confine is \"required\", and this machine can't do it: %s", gaps)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errConfine, err)
	}
	return nil
}

// startLauncher starts a TPM launcher and returns a socket to it. It must be called before this process is confined.
func startLauncher(cfg ipc.ProcessConfig) (*os.File, error) {
	binary, err := ipc.FindSWTPM(cfg.Firmware.SWTPM)
	if err != nil {
		return nil, err
	}
	config, err := json.Marshal(launcherConfig{binary, cfg.Confine})
	if err != nil {
		return nil, err
	}
	ours, theirs, err := swtpm.Sockets()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	cmd := exec.Command("/proc/self/exe", TPMLauncherCommand, cfg.Guest, string(config))
	cmd.Args[0], cmd.ExtraFiles = os.Args[0], []*os.File{theirs}
	if cfg.Confine.Root != "" {
		// The launcher has no network and sees no other process. It is PID 1 of its namespace, so its exit kills all
		// its children.
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC, Unshareflags: unix.CLONE_NEWNS}
	}
	if err = cmd.Start(); err == nil {
		err = cmd.Process.Release() // reaped by the process that inherits it when this one exits
	}
	if err != nil {
		ours.Close()
		return nil, fmt.Errorf("start the process that runs the guest's TPM: %w", err)
	}
	return ours, nil
}

// guestTPM is the process's handle on the guest's TPM.
type guestTPM struct {
	engine   *swtpm.Engine // nil if the guest has no TPM
	unusable chan error    // capacity 1

	mu         sync.Mutex
	lastLogged map[audit.Kind]time.Duration
}

// open adds a TPM to m if the guest has one. report is called on its failures and recoveries.
func (t *guestTPM) open(cfg ipc.ProcessConfig, m *vmm.Config, report func(audit.Kind, error)) error {
	if !cfg.Spec.Trust.TPM || m.Firmware == nil {
		return nil
	}
	socket, err := startLauncher(cfg)
	if err != nil {
		return err
	}
	t.unusable, t.lastLogged = make(chan error, 1), map[audit.Kind]time.Duration{}
	if t.engine, err = swtpm.Open(socket, swtpm.CommandTimeout, func(err error) { report(audit.Heal, err) }); err != nil {
		return err
	}
	m.Firmware.TPM = &vmm.TPMConfig{Engine: t.engine, FollowFirmware: cfg.Spec.Trust.FollowFirmware, OnFailure: func(err error) {
		report(audit.Fault, err)
		if errors.Is(err, tpm.ErrUnusable) {
			select {
			case t.unusable <- err:
			default:
			}
		}
	}}
	return nil
}

func (t *guestTPM) close() {
	if t.engine != nil {
		t.engine.Close()
	}
}

// logTPMEvent logs that swtpm was restarted (Heal), or that the guest's TPM has failed (Fault).
func (p *process) logTPMEvent(kind audit.Kind, why error) {
	t, now := &p.tpm, fencing.Boot()
	t.mu.Lock()
	last, logged := t.lastLogged[kind]
	due := !logged || now-last >= tpmEventInterval
	if due {
		t.lastLogged[kind] = now
	}
	t.mu.Unlock()
	if !due {
		return
	}
	p.log.Warn("problem with the guest's TPM", zap.Bool("guest_told", kind == audit.Fault), zap.Error(why))
	p.events.Note(kind, map[string]any{"what": "tpm", "reason": why.Error()})
	if kind == audit.Fault {
		p.notifyChange("the guest's TPM has failed: " + why.Error())
	}
}

// watchTPM makes a process whose TPM is unusable yield to another. A primary switches over as soon as it has a replica.
// A replica exits, so that its daemon starts a new one. A solo guest is not stopped because of its TPM.
func (p *process) watchTPM(ctx context.Context) {
	if p.tpm.engine == nil {
		return
	}
	var why error
	select {
	case <-ctx.Done():
		return
	case why = <-p.tpm.unusable:
	case <-p.tpm.engine.Gone():
	}
	why = cmp.Or(why, fmt.Errorf("%w: the process that starts swtpm has ended", tpm.ErrUnusable))
	p.logTPMEvent(audit.Fault, why)
	ticker := time.NewTicker(tpmPollInterval)
	defer ticker.Stop()
	for requested := (time.Time{}); ; {
		switch applied, engine := p.roles.Applied(); {
		case engine == nil && applied.Primary != p.cfg.ProcessID: // a replica that is not taking over
			p.roles.Side().Step(replicafsm.Failed{Err: why.Error()})
		case engine != nil && applied.Mode == raftstate.Protected && time.Since(requested) >= tpmEvacuateInterval:
			requested = time.Now()
			p.roles.Evacuate(raftstate.CauseHost, why.Error())
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
