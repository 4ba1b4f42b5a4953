// Package uplinktest gives tests bridges and veth pairs in private network namespaces.
package uplinktest

import (
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// Namespace moves the test's thread into an empty network namespace. Other threads stay where they are, so a test that
// starts goroutines needs Alone.
func Namespace(t *testing.T) {
	t.Helper()
	need(t)
	runtime.LockOSThread() // not unlocked: the thread ends with the test, and its namespace with it
	ns, err := netns.New()
	if err != nil {
		t.Skipf("needs network namespaces: %v", err)
	}
	t.Cleanup(func() { ns.Close() })
}

func need(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes a network namespace")
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		t.Skip("needs /dev/net/tun: makes taps")
	}
}

// Alone runs the test again in a process with its own network namespace, and reports whether this is that process.
// limit is its timeout.
func Alone(t *testing.T, limit time.Duration) bool {
	t.Helper()
	const mark = "POLLUX_TEST_ALONE"
	if os.Getenv(mark) == t.Name() {
		return true
	}
	need(t)
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout="+limit.String())
	cmd.Env = append(os.Environ(), mark+"="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "--- SKIP") {
		t.Skip(string(out))
	}
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// Must fails the test if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Find finds an interface.
func Find(t *testing.T, name string) netlink.Link {
	t.Helper()
	l, err := netlink.LinkByName(name)
	Must(t, err)
	return l
}

// Bridge creates a bridge and brings it up.
func Bridge(t *testing.T, name string) netlink.Link {
	t.Helper()
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}); err != nil {
		t.Skipf("needs bridges: %v", err)
	}
	Must(t, netlink.LinkSetUp(Find(t, name)))
	return Find(t, name)
}

// Cable adds one end of a veth pair, with the given MAC address, to a bridge. The far end stays in the same namespace.
func Cable(t *testing.T, bridge, nic, far, mac string) {
	t.Helper()
	address, err := net.ParseMAC(mac)
	Must(t, err)
	Must(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: nic, HardwareAddr: address}, PeerName: far}))
	Must(t, netlink.LinkSetMaster(Find(t, nic), Find(t, bridge)))
	Must(t, netlink.LinkSetUp(Find(t, nic)))
	Must(t, netlink.LinkSetUp(Find(t, far)))
}

// Run runs a system command, and skips the test if it is not installed.
func Run(t *testing.T, argv ...string) {
	t.Helper()
	if _, err := exec.LookPath(argv[0]); err != nil {
		t.Skipf("needs %s: %v", argv[0], err)
	}
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v %s", argv, err, out)
	}
}
