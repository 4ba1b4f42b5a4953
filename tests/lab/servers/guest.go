package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/loads"
	"github.com/pollux-ha/pollux/tools/demo"
)

// What the lab host has of the guest's.
const (
	guestImage  = "/dev/vda"
	guestKernel = "/guest/vmlinuz"
	guestInitrd = "/guest/initrd"
)

// boot starts the guest on host a, with host b off, and waits until the server answers.
func (c *comparison) boot(ctx context.Context) error {
	a, b := c.stage.Node("a"), c.stage.Node("b")
	var size int64
	for _, host := range []*demo.Node{a, b} {
		// Both copies begin with the image, as an operator would do it who has put it on both hosts.
		var err error
		if size, err = copyImage(filepath.Join(host.Config.StateDir, "guests", demo.GuestName, "disk0.raw")); err != nil {
			return fmt.Errorf("copy the guest's image to host %s: %w", host.Name, err)
		}
	}
	if err := c.serveDHCP(); err != nil {
		return err
	}
	if c.NoDelay { // only Orthanc knows it
		c.cmdline += " systemd.setenv=" + loads.NoDelay
	}
	if _, err := a.Command(ctx, "", "guest", "create", demo.GuestName, "--hosts", "a,b", "--memory", "512M", "--cpus", "1",
		"--kernel", guestKernel, "--initrd", guestInitrd, "--cmdline", c.cmdline, "--disk", fmt.Sprintf("size=%d", size), "--net", "bridge=lan"); err != nil {
		return err
	}
	c.stage.Ignore(b.Name, true)
	if err := b.PowerOff(); err != nil {
		return err
	}
	if _, err := a.Command(ctx, "", "guest", "start", demo.GuestName); err != nil {
		return err
	}
	c.logf("the guest starts")
	if err := loads.Await(ctx, c.server, time.Second, waitTimeout); err != nil {
		return err
	}
	c.logf("the server answers")
	return nil
}

// serveDHCP gives the guest its address, from the clients' place.
func (c *comparison) serveDHCP() error {
	return c.stage.Lab.StartClient(exec.Command("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--log-facility=/dev/null",
		"--user=root", "--port=0", "--interface=lan0", "--bind-interfaces", "--leasefile-ro", "--no-ping", "--dhcp-authoritative",
		"--dhcp-range="+loads.Address+","+loads.Address))
}

// copyImage copies the guest's image, with holes where it is zero, and returns its size.
func copyImage(to string) (int64, error) {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return 0, err
	}
	in, err := os.Open(guestImage)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return 0, err
	}
	block, zero := make([]byte, 64<<10), make([]byte, 64<<10)
	for at := int64(0); ; {
		n, err := in.ReadAt(block, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, errors.Join(err, out.Close())
		}
		if !bytes.Equal(block[:n], zero[:n]) {
			if _, err := out.WriteAt(block[:n], at); err != nil {
				return 0, errors.Join(err, out.Close())
			}
		}
		at += int64(n)
		if err != nil {
			return at, errors.Join(out.Truncate(at), out.Close())
		}
	}
}
