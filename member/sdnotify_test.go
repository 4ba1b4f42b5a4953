package member

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
)

// systemd fakes a service manager. notifications delivers the messages sent to it, each once.
func systemd(t *testing.T) (socket string, notifications <-chan string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "px") // short: a socket's path has a limit
	if err != nil {
		t.Fatal(err)
	}
	socket = filepath.Join(dir, "notify")
	l, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })
	all := make(chan string, 1000)
	go func() {
		b := make([]byte, 4096)
		for {
			n, _, err := l.ReadFrom(b)
			if err != nil {
				return
			}
			select {
			case all <- string(b[:n]):
			default:
			}
		}
	}()
	return socket, all
}

// The service manager kills what starts or ends for too long without a notification.
func TestTheServiceManagerIsAskedForTime(t *testing.T) {
	t.Parallel()
	socket, notifications := systemd(t)
	const longer = "EXTEND_TIMEOUT_USEC=60000000"
	next := func(want string) {
		t.Helper()
		if got := <-notifications; got != want {
			t.Errorf("it receives %q, want %q", got, want)
		}
	}
	m := newManager(socket, zap.NewNop())
	next(longer)
	m.ready("two\nlines")
	next("READY=1\nSTATUS=" + `two\nlines`)
	done := m.stopping()
	next("STOPPING=1")
	next(longer)
	done()
	if n := len(notifications); n != 0 {
		t.Errorf("%d more messages", n)
	}
}

// underSystemd has the machine's next daemon started by a service manager.
func (m *machine) underSystemd() (notifications <-chan string) {
	socket, notifications := systemd(m.t)
	p := Program{Version: program.Version, notifySocket: socket}
	m.run = p.RunHost
	if m.cfg.Name == "w" {
		m.run = p.RunWitness
	}
	return notifications
}

// waitForNotification waits until the service manager has received a message from a daemon that keeps running.
func (m *machine) waitForNotification(notifications <-chan string, what string) {
	m.t.Helper()
	m.eventually("the service manager receives: "+what, func() bool {
		select {
		case notification := <-notifications:
			if strings.Contains(notification, "STOPPING") {
				m.t.Fatalf("the daemon reports that it stops, before: %s", what)
			}
			return strings.Contains(notification, what)
		default:
			return false
		}
	})
}
