package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/internal/netns"
)

// container is a bare Machine with its own processes, mounts and host name. Its files survive a power cut, flushed or not.
type container struct {
	*Machine
	init  *exec.Cmd
	power io.Closer // process 1 ends when this is closed
}

// containerInit gets the root and the host name. /dev has no watchdog, so a daemon can't reset this machine.
const containerInit = `set -e
hostname "$1"
mount --bind "$0" "$0"
cd "$0"
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
cp -a --parents /dev/null /dev/zero /dev/urandom /dev/net/tun .
mkdir -p old
pivot_root . old
exec /bin/sh -ec 'umount -l /old; exec 3<&0; cat <&3 & echo up; wait $!'
`

// addBridge gives the LAN's NIC to a bridge for guests. With an address, `pollux setup` would take that for a bridge of containers.
func (c *container) addBridge() error {
	return c.Do(func() error {
		errAdd := netns.AddBridge(bridge)
		br, errBridge := netlink.LinkByName(bridge)
		nic, errNIC := netlink.LinkByName(string(LAN) + "0")
		address, err := netlink.ParseAddr(LAN.prefix(c.Number))
		if err := errors.Join(errAdd, errBridge, errNIC, err); err != nil {
			return err
		}
		return errors.Join(netlink.AddrDel(nic, address), netlink.LinkSetMaster(nic, br))
	})
}

func (c *container) powerOn(ctx context.Context) error {
	c.init = exec.CommandContext(ctx, "unshare", "--mount", "--uts", "--pid", "--kill-child", "sh", "-c", containerInit, c.Root, c.Name)
	c.init.Env, c.init.Stderr = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}, os.Stderr
	in, errIn := c.init.StdinPipe()
	out, errOut := c.init.StdoutPipe()
	if err := errors.Join(errIn, errOut, c.ns.Start(c.init)); err != nil {
		return err
	}
	c.power = in
	_, err := bufio.NewReader(out).ReadString('\n')
	return errors.Join(err, c.Reconnect(LAN), c.Reconnect(Control), c.Reconnect(Replication))
}

// powerCut cuts the cables first, so that no peer sees a connection close.
func (c *container) powerCut() error {
	defer c.kill()
	return errors.Join(c.Cut(Control), c.Cut(Replication), c.Cut(LAN))
}

func (c *container) kill() {
	c.power.Close()
	_ = c.init.Wait() // it may be off already
}

func (c *container) shell(ctx context.Context, command string) *exec.Cmd {
	pid := fmt.Sprint(c.init.Process.Pid)
	cmd := exec.CommandContext(ctx, "nsenter", "--target", pid, "--mount", "--uts", "--net", "--pid=/proc/"+pid+"/ns/pid_for_children", "/bin/sh", "-c", command)
	cmd.Env, cmd.WaitDelay = c.init.Env, 5*time.Second
	return cmd
}
