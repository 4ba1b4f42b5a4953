// Command wanted prints "yes" if guests have to run in an emulated host on this machine, and "no" if they run natively.
// It is separate from the lab's command so that it compiles in seconds.
//
//	wanted         for any guest, which needs kvm_intel or kvm_amd
//	wanted -demo   for the ledger guest, which also runs on kvm_pvm
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

func main() {
	demo := flag.Bool("demo", false, "only the demo's guest has to run")
	flag.Parse()
	if err := checkNative(*demo); err != nil {
		fmt.Fprintln(os.Stderr, "lab: guests run in an emulated host:", err)
		fmt.Println("yes")
		return
	}
	fmt.Println("no")
}

func checkNative(demo bool) error {
	for _, name := range []string{"POLLUX_LAB", "POLLUX_LAB_HOST"} {
		if os.Getenv(name) != "" {
			return fmt.Errorf("%s is set", name)
		}
	}
	if demo {
		return kvm.Check()
	}
	return kvmtest.Check()
}
