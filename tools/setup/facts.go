package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/net/addressbook"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing/fenceagent"
	"github.com/pollux-ha/pollux/storage/volume"
)

// filesTimeout limits the checks of configured files outside the state directory. They may be on an unresponsive
// server, and the daemon must not wait for them.
const filesTimeout = 2 * time.Second

// GatherFacts checks the addresses, files and accounts on this machine that a configuration depends on.
func GatherFacts(ctx context.Context, c *config.Config) Facts {
	f := Facts{Own: map[string]netip.Prefix{}, Wrong: map[Named]string{}}
	f.readMembership(c)
	f.checkAddresses(c)
	for _, file := range []string{"/etc/passwd", "/etc/subuid"} {
		b, _ := os.ReadFile(file) // many machines have no /etc/subuid
		f.Accounts = append(f.Accounts, accounts(string(b), c.DataPlane.FirstUser)...)
	}
	for _, dir := range directories(c) {
		if why := noDirectory(dir.path); why != "" {
			f.Wrong[dir] = why
		}
	}
	var in unix.Statfs_t
	f.Volatile = unix.Statfs(c.StateDir, &in) == nil && (in.Type == unix.TMPFS_MAGIC || in.Type == unix.RAMFS_MAGIC)
	if !f.Joined && len(f.Lacks) > 0 { // the configuration may be for another machine
		return f
	}
	found := make(chan map[Named]string, 1)
	go func() {
		wrong := map[Named]string{}
		for _, n := range files(c) {
			if err := n.check(); err != nil {
				wrong[n] = err.Error()
			}
		}
		found <- wrong
	}()
	ctx, cancel := context.WithTimeout(ctx, filesTimeout)
	defer cancel()
	select {
	case wrong := <-found:
		maps.Copy(f.Wrong, wrong)
	case <-ctx.Done():
	}
	return f
}

func (f *Facts) readMembership(c *config.Config) {
	_, err := pki.LoadCluster(c.PKIDir())
	if f.Joined = err == nil; !f.Joined {
		return
	}
	id, err := pki.Load(c.PKIDir())
	f.Excluded = errors.Is(err, pki.ErrExpired) || consensus.StoredRemoval(c.RaftDir()) != nil
	if err != nil {
		return
	}
	f.Name, f.Role = id.Name(), id.Role()
	if contacts, err := addressbook.Read(c.Contacts(), id); err == nil {
		for _, contact := range contacts.Contacts() {
			if contact.Name != f.Name && contact.Name != "" {
				f.Others = append(f.Others, contact.Name)
			}
		}
	}
}

func (f *Facts) checkAddresses(c *config.Config) {
	if all, err := retryDump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) }); err == nil {
		for _, a := range all {
			if ip, ok := netip.AddrFromSlice(a.IP); ok && !ip.IsLinkLocalUnicast() {
				bits, _ := a.Mask.Size()
				f.Own[ip.Unmap().String()] = netip.PrefixFrom(ip.Unmap(), bits)
			}
		}
	}
	daemon, err := net.Dial("unix", c.Socket())
	runs := err == nil // a running daemon holds the ports itself
	if runs {
		daemon.Close()
	}
	for _, a := range addresses(c) {
		ip, _, err := net.SplitHostPort(a.text)
		if err != nil {
			ip = a.text
		}
		if err := tryListen(net.JoinHostPort(ip, "0"), false); errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EINVAL) {
			f.Lacks = append(f.Lacks, ip)
		} else if !a.replication && !runs && errors.Is(tryListen(a.text, a.key == gossipKey), syscall.EADDRINUSE) {
			f.Taken = append(f.Taken, a.text)
		}
	}
	if b, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(string(b), &f.FirstPort, &f.LastPort)
	}
}

// accounts returns the names in a file like /etc/passwd or /etc/subuid whose IDs overlap those of guest processes.
func accounts(file string, first uint32) (names []string) {
	for line := range strings.Lines(file) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) < 3 {
			continue
		}
		from, count := fields[1], fields[2] // name:first:count
		if len(fields) > 3 {
			from, count = fields[2], "1" // name:x:number:…
		}
		n, err := strconv.ParseUint(from, 10, 32)
		many, err2 := strconv.ParseUint(count, 10, 32)
		if err == nil && err2 == nil && n < uint64(first)+guestUsers && uint64(first) < n+many {
			names = append(names, fields[0])
		}
	}
	return names
}

// tryListen returns an error if address cannot be bound now with TCP and, if udp is set, with UDP.
func tryListen(address string, udp bool) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	if !udp {
		return l.Close()
	}
	defer l.Close()
	p, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	return p.Close()
}

// noDirectory returns the reason why path cannot be a directory, or "" if it can.
func noDirectory(path string) string {
	for ; ; path = filepath.Dir(path) {
		info, err := os.Stat(path)
		switch {
		case err == nil && !info.IsDir():
			return path + " is not a directory"
		case err == nil, path == filepath.Dir(path), !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR):
			return ""
		}
	}
}

// check returns an error if n cannot serve its configured purpose.
func (n Named) check() error {
	switch n.kind {
	case aBridge:
		_, err := taps.FindBridge(n.path, raftstate.NetSpec{Bridge: strings.TrimPrefix(n.key, bridgesKey)})
		return err
	case aStorage:
		return volume.CheckMounted(n.path)
	case aSecret:
		_, err := fenceagent.ReadSecrets(n.path)
		return err
	}
	info, err := os.Stat(n.path)
	switch {
	case err != nil:
		return err
	case n.kind == aDirectory && !info.IsDir():
		return fmt.Errorf("%s is not a directory", n.path)
	case n.kind != aDirectory && info.IsDir():
		return fmt.Errorf("%s is a directory", n.path)
	case n.kind == anExecutable && info.Mode()&0o111 == 0:
		return fmt.Errorf("%s is not executable", n.path)
	}
	return nil
}
