package main

import "github.com/pollux-ha/pollux/vmm/guests/ledger"

// builtinLedger names our own guest, whose image is part of this program.
const builtinLedger = "builtin:ledger"

func builtinKernel(name string) ([]byte, error) {
	if name != builtinLedger {
		return nil, usagef("--kernel %s: the only built-in kernel is %s", name, builtinLedger)
	}
	return ledger.Image(), nil
}
