// Package kvm wraps Linux's KVM API in typed ioctls, with one file per subject and no policy. Numbers and layouts come
// from include/uapi/linux/kvm.h and arch/x86/include/uapi/asm/kvm.h. The calls are described in the kernel's
// Documentation/virt/kvm/api.rst, which is cited here by section.
//
// Structures that Pollux only transfers between hosts (registers, XSAVE area, LAPIC page, …) are byte arrays of the
// kernel's size. KVM validates them when they are set.
package kvm
