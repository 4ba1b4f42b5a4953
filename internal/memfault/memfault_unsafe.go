// Package memfault recovers from hardware errors in guest memory. Only a fault on a known page is recoverable. Any
// other one panics, which ends the process, so that the guest fails over.
package memfault

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"unsafe"
)

// Address is where an access faulted.
type Address uintptr

const (
	// None is the Address of an access that completed.
	None Address = 0
	// Unknown is that of a fault without an address. Linux sends one when it can't recover from a machine check
	// (kill_me_now in arch/x86/kernel/cpu/mce/core.c).
	Unknown = ^None
)

// Catch runs access, and returns the address at which a memory fault interrupted it, or None.
func Catch(access func()) (at Address) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch r := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			at = cmp.Or(Address(r.Addr()), Unknown)
		default:
			panic(r)
		}
	}()
	access()
	return None
}

// Known returns a, and panics if it is Unknown.
func (a Address) Known() Address {
	if a == Unknown {
		panic("memory error at an unknown address")
	}
	return a
}

// Offset returns the offset of the fault in mem. It panics if the fault is Unknown or outside of mem.
func (a Address) Offset(mem []byte) int {
	offset := uintptr(a.Known()) - uintptr(unsafe.Pointer(unsafe.SliceData(mem)))
	if offset >= uintptr(len(mem)) {
		panic(fmt.Sprintf("memory error at %#x, outside of the guest memory that was accessed", uintptr(a)))
	}
	return int(offset)
}

// In reports whether the access faulted. It panics like Offset.
func (a Address) In(mem []byte) bool { return a != None && a.Offset(mem) >= 0 }
