package lab

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// server is an emulated server as shipped by its vendor: UEFI, empty disks, and a serial port that accepts input.
type server struct {
	*trial
	name   string
	number byte      // last byte of its addresses
	cables []Network // one for each NIC
	secure bool      // it has Secure Boot, with Microsoft's keys
	tpm    bool      // its state is in file("tpm")
	drives []string  // options of the emulator

	port   net.Conn
	mu     sync.Mutex
	unread bytes.Buffer // output that has not been read yet
	gone   chan struct{}
	cmd    *exec.Cmd

	stopTPM func()
}

func (s *server) file(name string) string { return filepath.Join(s.l.Dir, s.name+"."+name) }

func (s *server) mac(nic int) string { return fmt.Sprintf("52:54:00:4d:%02x:%02x", nic, s.number) }

// tap is the switch port of a NIC.
func (s *server) tap(nic int) string { return fmt.Sprintf("server%d-%d", s.number, nic) }

// attach gives it a drive. device is the emulator's, with its options.
func (s *server) attach(file, device string, readOnly bool) {
	id := fmt.Sprintf("drive%d", len(s.drives))
	drive := "if=none,format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap,id=" + id + ",file=" + file
	if readOnly {
		drive += ",readonly=on"
	}
	s.drives = append(s.drives, "-drive", drive, "-device", device+",drive="+id)
}

// eject takes out the drive that was attached last.
func (s *server) eject() { s.drives = s.drives[:len(s.drives)-4] }

// disk gives it an empty disk, and returns its file.
func (s *server) disk(device, serial string) string {
	s.Helper()
	file := s.file(serial)
	err := os.WriteFile(file, nil, 0o644)
	if err == nil {
		err = os.Truncate(file, 20<<30)
	}
	if err != nil {
		s.Fatal(err)
	}
	s.attach(file, device+",serial="+serial, false)
	return file
}

// powerOn switches it on. Where it would restart it goes off instead.
func (s *server) powerOn(ctx context.Context) {
	s.Helper()
	check := func(err error) {
		s.Helper()
		if err != nil {
			s.Fatalf("switch %s on: %v", s.name, err)
		}
	}
	qemu, err := artifacts.Emulator(ctx)
	check(err)
	kind, machineType := "", "q35"
	if s.secure {
		kind, machineType = ".ms", "q35,smm=on"
	}
	if _, err := os.Stat(s.file("vars")); err != nil {
		check(exec.Command("cp", "/usr/share/OVMF/OVMF_VARS_4M"+kind+".fd", s.file("vars")).Run())
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	ours, theirs := os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
	defer ours.Close()
	defer theirs.Close()
	s.port, err = net.FileConn(ours)
	check(err)
	cmd := exec.Command(qemu.Binary, "-name", s.name, "-M", machineType, "-cpu", "EPYC,+svm,+npt", "-accel", "tcg,thread=multi", "-m", "2048",
		"-display", "none", "-nodefaults", "-no-user-config", "-no-reboot", "-device", "VGA,romfile=", "-device", "qemu-xhci", "-device", "virtio-rng-pci",
		"-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M"+kind+".fd", "-drive", "if=pflash,format=raw,file="+s.file("vars"),
		"-chardev", "socket,id=port,fd=3", "-serial", "chardev:port", "-monitor", "unix:"+s.file("monitor")+",server=on,wait=off")
	if s.secure {
		cmd.Args = append(cmd.Args, "-global", "driver=cfi.pflash01,property=secure,value=on")
	}
	for _, dir := range qemu.Share {
		cmd.Args = append(cmd.Args, "-L", dir)
	}
	cmd.Args, cmd.ExtraFiles = append(cmd.Args, s.drives...), []*os.File{theirs}
	for i, n := range s.cables {
		var tap *os.File
		check(s.l.switches.Do(func() (err error) { tap, err = addTap(s.tap(i), n); return err }))
		defer tap.Close()
		cmd.Args = append(cmd.Args, "-netdev", fmt.Sprintf("tap,id=net%d,fd=%d", i, 3+len(cmd.ExtraFiles)),
			"-device", fmt.Sprintf("virtio-net-pci,netdev=net%d,mac=%s,romfile=", i, s.mac(i)))
		cmd.ExtraFiles = append(cmd.ExtraFiles, tap)
	}
	if s.tpm {
		control := s.startTPM(check)
		defer control.Close()
		cmd.Args = append(cmd.Args, "-chardev", fmt.Sprintf("socket,id=swtpm,fd=%d", 3+len(cmd.ExtraFiles)),
			"-tpmdev", "emulator,id=tpm,chardev=swtpm", "-device", "tpm-crb,tpmdev=tpm")
		cmd.ExtraFiles = append(cmd.ExtraFiles, control)
	}
	log, err := os.OpenFile(s.file("console"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	check(err)
	cmd.Stderr = io.MultiWriter(log, s) // why it does not start is shown in place of its console
	check(emulator.StartProcess(cmd))
	s.unread.Reset()
	port, gone := s.port, make(chan struct{})
	s.cmd, s.gone = cmd, gone
	go func() {
		_, _ = io.Copy(io.MultiWriter(log, s), port)
		_ = cmd.Wait()
		log.Close()
		port.Close()
		close(gone)
	}()
	s.Cleanup(func() { _ = cmd.Process.Kill(); <-gone })
	s.must(s.name+" is switched on", nil)
}

// startTPM starts swtpm and returns its control socket.
func (s *server) startTPM(check func(error)) *os.File {
	if s.stopTPM != nil {
		s.stopTPM()
	}
	check(os.MkdirAll(s.file("tpm"), 0o700))
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	cmd := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+s.file("tpm"), "--ctrl", "type=unixio,clientfd=3")
	cmd.ExtraFiles = []*os.File{os.NewFile(uintptr(pair[0]), "swtpm")}
	defer cmd.ExtraFiles[0].Close()
	check(emulator.StartProcess(cmd))
	s.stopTPM = sync.OnceFunc(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	s.Cleanup(s.stopTPM)
	return os.NewFile(uintptr(pair[1]), "control")
}

func (s *server) powerCut() {
	s.must(s.name+" loses power", s.cmd.Process.Kill())
	<-s.gone
}

// Write takes what comes from its serial port.
func (s *server) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unread.Write(b)
}

// colours are all that a terminal does not show as text.
var colours = regexp.MustCompile(`\x1b\[[0-9;?=!]*[A-Za-z]|\r`)

// stuck is what a machine shows when it waits for help.
var stuck = regexp.MustCompile(`Not installed: |Installation failed: (?s:.*)Press Enter|\(initramfs\)|emergency mode`)

// reads waits until the console shows a text, and returns all that it has shown since the last time.
func (s *server) reads(ctx context.Context, text string) string {
	s.Helper()
	for over := false; ; {
		s.mu.Lock()
		shown := colours.ReplaceAllString(s.unread.String(), "")
		before, after, found := strings.Cut(shown, text)
		if found {
			s.unread.Reset()
			s.unread.WriteString(after)
		}
		s.mu.Unlock()
		if found {
			return before + text
		}
		if over || stuck.MatchString(shown) {
			s.Fatalf("%s does not show %q, but:\n%s", s.name, text, end(shown, 4000))
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-s.gone:
			over = true
		case <-ctx.Done():
			over = true
		}
	}
}

// answers waits for a question, and types a line. It returns what was shown up to the question.
func (s *server) answers(ctx context.Context, question, answer string) string {
	s.Helper()
	shown := s.reads(ctx, question) + s.reads(ctx, ": ")
	s.presses(answer + "\r")
	s.Logf("%6.1f s  %s | %s«%s»", time.Since(s.began).Seconds(), s.name, strings.TrimLeft(shown[strings.LastIndex(shown, "\n")+1:], " "), answer)
	return shown
}

func (s *server) presses(keys string) {
	s.Helper()
	if _, err := io.WriteString(s.port, keys); err != nil {
		s.Fatal(err)
	}
}

// restarts waits until it does.
func (s *server) restarts(ctx context.Context) {
	s.Helper()
	select {
	case <-s.gone:
		s.must(s.name+" restarts", nil)
	case <-ctx.Done():
		s.Fatalf("%s does not restart", s.name)
	}
}
