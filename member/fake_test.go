package member

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// tookSuffix is of a file that a process makes beside its socket when it becomes its guest's primary.
const tookSuffix = ".took"

// TestMain lets the test's binary be a data-plane process too: the daemon starts it as one.
func TestMain(m *testing.M) {
	if n := len(os.Args); n >= 3 && os.Args[n-3] == "dataplane" && os.Args[n-2] == "--config" {
		os.Exit(fakeDataPlane(os.Args[n-1]))
	}
	if len(os.Args) == 2 && os.Args[1] == images.ImportCommand {
		if importerPath := os.Getenv(importerVariable); importerPath != "" {
			panic(syscall.Exec(importerPath, os.Args, os.Environ()))
		}
		hangingImporter()
		return
	}
	if len(os.Args) == 2 && os.Args[1] == exports.FilesCommand {
		fakeFileReader()
		return
	}
	if len(os.Args) == 3 && os.Args[1] == slowKillArg {
		killSlowly(os.Args[2])
		return
	}
	if len(os.Args) == 4 && os.Args[1] == daemonArg {
		os.Exit(runDaemon(os.Args[2], os.Args[3]))
	}
	if os.Getenv("POLLUX_IDLE") == "" { // that test measures what is written to disks
		shim.KeepInMemory()
	}
	// Clusters wait most of the time, so more of them run in parallel than there are CPUs, unless -parallel sets the
	// number.
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", "8"); err != nil {
			panic(err)
		}
	}
	// Dozens of daemons share this process. With one thread per CPU they would get a single process's share of a busy
	// machine, and wait for each other for longer than a leader's lease.
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), 16))
	os.Exit(m.Run())
}

// fake behaves as a data-plane process does towards its daemon and its peer. Its guest does nothing, and its checkpoint
// stream is a TCP connection that carries no data.
type fake struct {
	cfg  ipc.ProcessConfig
	exit chan int

	mu     sync.Mutex
	conn   *ipc.Conn
	a      raftstate.Assignment
	peer   ipc.Peer
	stream net.Conn // to the peer, in either direction
	lost   bool     // there was one
	asked  map[string]raftstate.Command
	faults string              // that were requested
	off    string              // the guest has switched itself off
	full   bool                // its disk is out of space
	lacked bool                // or did
	from   int64               // how long its console's log was at its start
	alone  raftstate.ProcessID // the replica that was released: it is not called again
	// daemons is how many connections there were from this host's daemon.
	daemons int
	backup  *ipc.Backup // the last one; nil: none
	backups int
	// backupFiles is how many files of it have come.
	backupFiles int
	held        []*os.File // those of one that stands still
	mirror      fakeMirror
	drive       fakeDrive
	monitor     *display.Monitor // nil until the screen is requested
}

func fakeDataPlane(path string) int {
	cfg, err := ipc.ReadProcessConfig(path)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return ipc.ExitUsage
	}
	if cfg.Spec.Cmdline == "broken" {
		fmt.Fprintln(os.Stderr, ipc.ExitMessagePrefix+"the guest's kernel is no kernel")
		return ipc.ExitFailed
	}
	f := &fake{cfg: cfg, exit: make(chan int, 1), asked: map[string]raftstate.Command{}}
	if info, err := os.Stat(cfg.ConsoleLog); err == nil {
		f.from = info.Size()
	}
	early := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { // the address may come later, as for the real one
		return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) })
	}}
	streams, err := early.Listen(context.Background(), "tcp", cfg.StreamListen)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return ipc.ExitFailed
	}
	control, err := net.Listen("unix", cfg.ControlSocket)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return ipc.ExitFailed
	}
	go f.accept(streams)
	if strings.Contains(cfg.Spec.Cmdline, "agent") {
		go f.agent()
	}
	go f.again()
	go func() {
		for {
			c, err := control.Accept()
			if err != nil {
				return
			}
			go f.serve(ipc.NewConn(c), streams.Addr().String())
		}
	}()
	code := <-f.exit
	fmt.Fprintln(os.Stderr, "exit", code)
	return code
}

func (f *fake) end(code int) {
	select {
	case f.exit <- code:
	default:
	}
}

func (f *fake) serve(c *ipc.Conn, address string) {
	c.AcceptFiles()
	f.mu.Lock()
	if f.conn != nil {
		f.conn.Close() // the newest daemon counts
	}
	f.conn = c
	f.daemons++
	f.giveUpBackup("the daemon has ended")
	follows := []string{ipc.CommandType, ipc.CommandBackup, ipc.CapBackupStreams, ipc.CommandBackupStop}
	if f.cfg.Spec.Cmdline != "old" {
		follows = append(follows, ipc.CapMirror)
	}
	if f.cfg.Spec.Cmdline != "unencrypted" {
		follows = append(follows, ipc.CapMemoryEncryption)
	}
	if f.cfg.Spec.Cmdline == "stays" { // it never switches over, and its replica move never ends
		follows = append(follows, ipc.CommandPreseed)
	}
	_ = c.Send(ipc.Message{Hello: &ipc.Hello{Guest: f.cfg.Guest, ProcessID: f.cfg.ProcessID, PID: os.Getpid(), StreamAddress: address, Capabilities: follows, ConsoleOffset: f.from}})
	f.mu.Unlock()
	f.status()
	for {
		m, err := c.Receive()
		if err != nil {
			return
		}
		f.take(m)
		f.status()
	}
}

func (f *fake) status() {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := ipc.Status{Guest: f.cfg.Guest, ProcessID: f.cfg.ProcessID, Role: ipc.RoleWaiting, VLANs: f.cfg.Spec.VLANs(), Term: f.a.Term, Mode: string(f.a.ReportedMode()),
		Detail: fmt.Sprintf("drops after %d ms %s; %d daemons", f.a.Spec.DropReplicaMS, f.faults, f.daemons)}
	switch f.cfg.ProcessID {
	case f.a.Primary:
		s.Role = ipc.RolePrimary
	case f.a.Replica:
		s.Role = ipc.RoleReplica
	}
	if s.Role == ipc.RolePrimary {
		s.Off = f.off
	}
	s.Backup = f.backup
	f.mirrorStatus(&s)
	f.drive.status(&s)
	if s.LackedRoom = f.lacked; f.full {
		s.NoRoom = "disk 0 waits for room"
	}
	if f.conn != nil {
		_ = f.conn.Send(ipc.Message{Status: &s})
	}
}

// agent runs the guest's agent, once a file beside its disk signals that the guest is up.
func (f *fake) agent() {
	for _, err := os.Stat(f.cfg.Disks[0] + guestIsUp); err != nil && f.cfg.Spec.Cmdline == "agent"; _, err = os.Stat(f.cfg.Disks[0] + guestIsUp) {
		time.Sleep(20 * time.Millisecond) // a poll
	}
	var frozen atomic.Bool
	l, err := net.Listen("unix", f.cfg.AgentSocket)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			for r := bufio.NewReader(c); ; {
				line, err := r.ReadBytes('\n')
				if err != nil {
					return
				}
				var q struct {
					Execute   string
					Arguments struct{ ID int64 }
				}
				_ = json.Unmarshal(bytes.TrimPrefix(line, []byte{0xff}), &q)
				switch q.Execute {
				case "guest-sync-delimited":
					fmt.Fprintf(c, "\xff{\"return\": %d}\n", q.Arguments.ID)
				case "guest-shutdown": // which has no answer
					f.mu.Lock()
					f.propose(raftstate.Command{Kind: raftstate.Stop, Reason: ipc.StopPoweroff})
					f.mu.Unlock()
				case "guest-fsfreeze-freeze", "guest-fsfreeze-thaw":
					frozen.Store(q.Execute == "guest-fsfreeze-freeze")
					fmt.Fprintln(c, `{"return": 1}`)
				case "guest-fsfreeze-status":
					fmt.Fprintf(c, "{\"return\": %q}\n", map[bool]string{true: "frozen", false: "thawed"}[frozen.Load()])
				default:
					fmt.Fprintln(c, `{"return": {}}`)
				}
			}
		}()
	}
}

const (
	guestIsUp  = ".up"
	diskIsFull = ".full"
)

// propose; mu is held.
func (f *fake) propose(c raftstate.Command) {
	for _, o := range f.asked {
		if o.Kind == c.Kind && o.Term == f.a.Term {
			return
		}
	}
	var id [8]byte
	rand.Read(id[:])
	c.Guest, c.By, c.Term, c.ID = f.cfg.Guest, f.cfg.ProcessID, f.a.Term, hex.EncodeToString(id[:])
	f.asked[c.ID] = c
	if f.conn != nil {
		_ = f.conn.Send(ipc.Message{Proposal: &c})
	}
}

// again puts open questions again.
func (f *fake) again() {
	for range time.Tick(100 * time.Millisecond) {
		_, err := os.Stat(f.cfg.Disks[0] + diskIsFull) // which may hang
		f.mu.Lock()
		for _, c := range f.asked {
			if f.conn != nil {
				_ = f.conn.Send(ipc.Message{Proposal: &c})
			}
		}
		f.act()
		changed := f.full != (err == nil)
		f.full = err == nil
		f.lacked = f.lacked || f.full
		f.mu.Unlock()
		if changed {
			f.status()
		}
	}
}

func (f *fake) take(m ipc.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case m.Assignment != nil:
		f.assigned(*m.Assignment)
	case m.Answer != nil && m.Answer.Verdict != nil:
		delete(f.asked, m.Answer.ID)
	case m.Peer != nil:
		f.peer = *m.Peer
	case m.Command != nil:
		primary := f.a.Runs() && f.a.Primary == f.cfg.ProcessID
		switch {
		case m.Command.Kind == ipc.CommandPowerButton && primary && f.cfg.Spec.Cmdline == "slow":
			f.faults += m.Command.Kind
		case m.Command.Kind == ipc.CommandPowerButton && f.cfg.Spec.Cmdline == "agent only":
		case m.Command.Kind == ipc.CommandPowerButton && f.cfg.Spec.Cmdline == "switching":
		case m.Command.Kind == ipc.CommandKill && f.cfg.Spec.Cmdline == "switching" && f.cfg.ProcessID.Host == "a":
			f.propose(raftstate.Command{Kind: raftstate.Switchover, Epoch: 50})
		case m.Command.Kind == ipc.CommandReset && f.cfg.Spec.Cmdline == "agent only": // stands for a shutdown from within
			f.propose(raftstate.Command{Kind: raftstate.Stop, Reason: ipc.StopPoweroff})
		case m.Command.Kind == ipc.CommandType && primary:
			f.write(strings.ReplaceAll(string(m.Command.Input), "\r", "\r\n"+f.cfg.ProcessID.Host+"$ "))
		case m.Command.Kind == ipc.CommandMedium && f.cfg.Spec.Cmdline == readsMedia:
			f.drive.insert(m)
		case m.Command.Kind == ipc.CommandScreen:
			f.answerScreen(m)
		case m.Command.Kind == ipc.CommandBackup:
			f.backUp(m)
		case m.Command.Kind == ipc.CommandBackupStop:
			f.giveUpBackup("stopped")
		case m.Command.Kind == ipc.CommandLinkFault:
			f.faults += m.Command.Kind
		case m.Command.Kind == ipc.CommandAbandon:
			f.end(ipc.ExitDone)
		case m.Command.Kind == ipc.CommandPowerButton && primary && f.cfg.Spec.Cmdline != "deaf", m.Command.Kind == ipc.CommandKill && primary && f.cfg.Spec.Cmdline != "deaf":
			f.off = "its power button was pressed"
			f.propose(raftstate.Command{Kind: raftstate.Stop, Reason: ipc.StopPoweroff})
		case m.Command.Kind == ipc.CommandRelease && primary && f.cfg.Spec.Cmdline != "old":
			f.alone = f.a.Replica
			f.propose(raftstate.Command{Kind: raftstate.GoSolo})
		case m.Command.Kind == ipc.CommandBoot:
			f.mirror.booted = f.a.Restarted
		case m.Command.Kind == ipc.CommandSwitchover && primary && f.a.Mirrored:
			f.mirror.switchover = true
		case m.Command.Kind == ipc.CommandSwitchover && primary && f.cfg.Spec.Cmdline != "stays":
			f.propose(raftstate.Command{Kind: raftstate.Switchover, Epoch: 50})
		}
	}
	f.act()
}

// backUp writes into a file for a backup what makes the test know it, or fails.
func (f *fake) backUp(m ipc.Message) {
	if f.backup == nil || f.backup.Done {
		f.backup = &ipc.Backup{Path: m.Command.Path, Turn: f.backups + 1}
		f.backups++
		f.backupFiles = 0
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(m.Command.Path), holdsBackups+f.cfg.ProcessID.Host)); err == nil {
		f.held, f.backup.Bytes, f.backup.Of = append(f.held, m.File), 1, 4
		return
	}
	defer m.File.Close()
	text, note, why := fmt.Sprintf("disk %d of %s", m.Command.Disk, f.cfg.ProcessID.Host), "", ""
	if strings.Contains(m.Command.Path, "full") {
		why = "no space left on device"
	} else {
		d := ipc.BackupDisk{Conn: m.File, Number: m.Command.Disk}
		write := func() error {
			return cmp.Or(d.Truncate(1<<20), d.Data([]byte(text), 0), d.Zeros(1<<16, 15<<16))
		}
		if data, err := os.ReadFile(filepath.Join(filepath.Dir(m.Command.Path), backupHolds+f.cfg.Guest)); err == nil {
			write = func() error {
				err := d.Truncate(int64(len(data)))
				for at := 0; at < len(data); at += 1 << 16 {
					err = cmp.Or(err, d.Data(data[at:][:1<<16], int64(at)))
				}
				return err
			}
		}
		for _, do := range []func() error{
			write,
			func() error {
				if m.Command.Near {
					return d.Near()
				}
				return nil
			}, d.Sync,
		} {
			if err := do(); err != nil && why == "" {
				why = err.Error()
			}
		}
		note = d.Note
	}
	if f.backupFiles++; f.backupFiles == m.Command.Files {
		f.backup = &ipc.Backup{Path: m.Command.Path, Done: true, Turn: f.backups, Note: note, Error: why}
	}
}

// holdsBackups, with the name of a host, is a file beside a directory into which the backups of that host stand still.
const holdsBackups = "hold-"

// backupHolds, with the name of a guest, is a file in the same place with the disk that its backups get.
const backupHolds = "disk-"

// giveUpBackup ends one that stands still; mu is held.
func (f *fake) giveUpBackup(why string) {
	for _, file := range f.held {
		file.Close()
		f.backup.Done, f.backup.Error = true, why
	}
	f.held = nil
}

// write makes the guest print text on its console.
func (f *fake) write(text string) {
	log, err := os.OpenFile(f.cfg.ConsoleLog, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		_, err = log.WriteString(text)
		log.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

func (f *fake) assigned(a raftstate.Assignment) {
	if f.a.Mode == raftstate.Stopped && f.a.Created != a.Created && f.a.Created != 0 {
		f.end(ipc.ExitDone) // it has drained until now
	}
	if a.Term < f.a.Term {
		return
	}
	was := f.a
	f.mirror.switchover = f.mirror.switchover && a.RoleChanges() == was.RoleChanges()
	f.a = a
	if a.Runs() && a.Primary == f.cfg.ProcessID && was.Primary != a.Primary {
		_ = os.WriteFile(filepath.Join(filepath.Dir(f.cfg.ControlSocket), f.cfg.Guest+tookSuffix), nil, 0o600)
	}
	for id, c := range f.asked {
		if c.Term < a.Term {
			delete(f.asked, id)
		}
	}
	self := f.cfg.ProcessID
	if f.cfg.Spec.Cmdline == "slow" && a.Desired == raftstate.DesiredRunning && strings.Contains(f.faults, ipc.CommandPowerButton) {
		f.propose(raftstate.Command{Kind: raftstate.Stop}) // the guest has come to its end only now
	}
	switch {
	case a.Mode == raftstate.Stopped && was.Runs() && f.cfg.Spec.Cmdline == "drains": // until there is another guest of its name
	case a.Mode == raftstate.Stopped && was.Runs():
		f.end(ipc.ExitDone)
	case was.Runs() && was.Primary == self && a.Runs() && a.Primary != self && a.Replica != self:
		f.end(ipc.ExitReplaced)
	case was.Mode == raftstate.Protected && was.Replica == self && a.Primary != self && a.Replica != self:
		f.end(ipc.ExitDiscarded)
	}
}

// act does what the assignment lets it do; mu is held.
func (f *fake) act() {
	self := f.cfg.ProcessID
	f.mourn()
	if !f.a.Runs() || f.a.Primary != self || f.a.IsGone(self) || f.awaitsBoot() {
		return
	}
	if f.a.CurrentDisk.Host != self.Host || f.a.CurrentDisk.Term < f.a.PrimaryTerm {
		for i, d := range f.cfg.Disks {
			mark := fmt.Sprintf(`{"format":1,"guest":%q,"state":"current","term":%d,"epoch":1}`, f.cfg.Guest, f.a.Term)
			// At once or not at all: tests kill it at any time.
			for path, b := range map[string][]byte{d: make([]byte, 4096), d + ".mark": []byte(mark)} {
				if os.WriteFile(path+".new", b, 0o600) == nil && (path != d || os.Truncate(path+".new", int64(f.cfg.Spec.AllDisks()[i].SizeBytes)) == nil) {
					_ = os.Rename(path+".new", path)
				}
			}
		}
		f.propose(raftstate.Command{Kind: raftstate.Mark})
		return
	}
	f.changeMode()
	if f.peer.ProcessID == f.alone {
		return
	}
	if f.stream == nil && !f.peer.ProcessID.IsZero() {
		c, err := net.DialTimeout("tcp", f.peer.Address, time.Second)
		if err != nil {
			return
		}
		f.stream, f.lost = c, false
		go f.watch(c)
	}
	if f.stream != nil && f.a.Mode == raftstate.Solo && !f.peer.ProcessID.IsZero() {
		f.propose(raftstate.Command{Kind: raftstate.Protect, Other: f.peer.ProcessID, Epoch: 40, Mirrored: f.wantsMirror()})
	}
}

func (f *fake) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		f.mu.Lock()
		f.stream, f.lost = c, false
		f.mu.Unlock()
		go f.watch(c)
	}
}

// watch sees the end of the stream, and asks Raft.
func (f *fake) watch(c net.Conn) {
	_, _ = c.Read(make([]byte, 1))
	c.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stream != c {
		return
	}
	f.stream, f.lost = nil, true
	f.mourn()
}

// mourn asks Raft where the stream of a protected pair is gone, also where it ended before the report of the
// protection had come; mu is held. A primary may have called the next process by then, so a replica that is gone counts as well.
func (f *fake) mourn() {
	lost := f.lost || f.a.Primary == f.cfg.ProcessID && f.a.IsGone(f.a.Replica)
	switch {
	case !lost || f.a.Mode != raftstate.Protected:
	case f.a.Primary == f.cfg.ProcessID:
		f.propose(raftstate.Command{Kind: raftstate.GoSolo})
	case f.a.Replica == f.cfg.ProcessID:
		f.propose(raftstate.Command{Kind: raftstate.Promote, Epoch: 60})
	}
}
