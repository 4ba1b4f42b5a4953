package probes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/drill"
)

// target is a network namespace whose loopback stands for a guest.
func target(t *testing.T) Target {
	if os.Geteuid() != 0 {
		t.Skip("needs root: namespaces")
	}
	holder := exec.CommandContext(t.Context(), "sleep", "3600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	if err := holder.Start(); err != nil {
		t.Skip("needs root: namespaces:", err)
	}
	t.Cleanup(func() { _ = holder.Wait() })
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { network.Close() })
	to := Target{Guest: "g", Network: network, Address: netip.MustParseAddr("127.0.0.1")}
	if err := to.inNamespace(func() error { return netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}) }); err != nil {
		t.Fatal(err)
	}
	return to
}

func TestProbesStayInTheForksNetwork(t *testing.T) {
	to := target(t)
	outside, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	if err := to.try(t.Context(), drill.Probe{Port: netip.MustParseAddrPort(outside.Addr().String()).Port()}); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("a port of the host: %v", err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(to.Network.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SECRET", "of the daemon")
	to.Commands = map[string][]string{"tell": {"/bin/sh", "-c", `seq 1000 >&2; echo data; echo $SECRET $POLLUX_GUEST $POLLUX_ADDRESS $(readlink /proc/self/ns/net) >&2; exit 3`}}
	failed, _ := errors.AsType[CommandError](to.try(t.Context(), drill.Probe{Command: "tell"}))
	if want := fmt.Sprintf(" 1000 g 127.0.0.1 net:[%d]", st.Ino); !strings.HasSuffix(failed.Stderr, want) || len(failed.Stderr) > maxOutputBytes || failed.Error() != "exit status 3" {
		t.Errorf("the command printed %q, and ended with %v", failed.Stderr, failed.error)
	}
}

func TestHTTP(t *testing.T) {
	to := target(t)
	var l net.Listener
	if err := to.inNamespace(func() (err error) { l, err = net.Listen("tcp4", "127.0.0.1:80"); return err }); err != nil {
		t.Fatal(err)
	}
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	tries := make(chan struct{}, 100)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch tries <- struct{}{}; {
		case r.Host != "ehr.invalid":
			w.WriteHeader(http.StatusMisdirectedRequest)
		case r.URL.Path == "/login":
			http.Redirect(w, r, "/missing", http.StatusFound)
		case r.URL.Path == "/slow" && len(tries) < 2, r.URL.Path == "/hangs" && len(tries) < 2:
			w.WriteHeader(http.StatusEarlyHints)
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/hangs":
			giveUp()
			<-r.Context().Done()
		case r.URL.Path == "/missing":
			w.WriteHeader(http.StatusNotFound)
		}
	})}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	for _, c := range []struct {
		path  string
		tries int
		err   string
	}{{"/", 1, "<nil>"}, {"/login", 1, "<nil>"}, {"/slow", 2, "<nil>"}, {"/hangs", 2, "the server returned status 503"}} {
		err := to.Await(ctx, drill.Probe{Port: 80, URL: &url.URL{Scheme: "http", Host: "ehr.invalid", Path: c.path}})
		if fmt.Sprint(err) != c.err || len(tries) != c.tries {
			t.Errorf("%s: %v after %d tries", c.path, err, len(tries))
		}
		for len(tries) > 0 {
			<-tries
		}
	}
}
