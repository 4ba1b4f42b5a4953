package main

import "github.com/pollux-ha/pollux/vmm/guests/ledger"

// builtinLedger names the guest whose image is embedded in this binary.
const builtinLedger = "builtin:ledger"

func builtinKernel(name string) ([]byte, error) {
	if name != builtinLedger {
		return nil, usagef("--kernel %s: the only built-in kernel is %s", name, builtinLedger)
	}
	return ledger.Image(), nil
}
