package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/pollux-ha/pollux/tests/kvmtest"
)

// probe checks for something that tests need.
type probe struct {
	name  string
	needs []string // what a skipped test calls it in its reason
	found error    // nil: it is here
}

func (p probe) speaksOf(reason string) bool {
	for _, n := range p.needs {
		if strings.Contains(reason, "needs "+n) {
			return true
		}
	}
	return false
}

// kvmProbe finds a KVM. What needs one can run in the lab instead.
const kvmProbe = "kvm-own-guests"

// emulatedHost is what an emulated host has besides KVM, whatever this machine's kernel lacks.
var emulatedHost = probe{needs: []string{"an emulated host", "a kernel", "Linux 6", "userfaultfd", "the memory controller", "root and control groups"}}

func probes() []probe {
	return []probe{
		// Every guest of the tests (the ledger, and some of a few instructions) runs on any KVM that
		// passes the preflight; stock kernels are the lab's business.
		{kvmProbe, []string{"/dev/kvm", "a KVM that Pollux can use"}, kvmtest.Check()},
		{"root", []string{"root"}, root()},
		{"tun", []string{"/dev/net/tun"}, errors.Join(root(), usable("/dev/net/tun"))},
		{"fuse", []string{"fuse"}, errors.Join(root(), usable("/dev/fuse"))},
		{"build", []string{"bin/pollux"}, usable("bin/pollux")},
		{"iptables", []string{"iptables", "ip6tables", "ebtables"}, command("iptables")},
		{"nftables", []string{"nft"}, command("nft")},
		{"redis-tools", []string{"redis-benchmark", "redis-cli"}, command("redis-benchmark")},
	}
}

func root() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("runs as user %d", os.Geteuid())
	}
	return nil
}

func usable(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func command(name string) error {
	_, err := exec.LookPath(name)
	return err
}
