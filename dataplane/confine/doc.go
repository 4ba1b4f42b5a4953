// Package confine sandboxes a data-plane process, on the assumption that the guest may compromise it.
//
// Apply is called when the process has opened everything that it needs from the host (/dev/kvm, taps, disks, journal,
// sockets), and before it accepts any input. Afterwards:
//
//   - It runs as a user and group that no account and no other guest's process has. It has no capabilities, and can
//     gain none.
//   - It has a private root directory, with only its guest's directory and the certificates.
//   - A seccomp filter allows only the system calls in policy.go. Others fail or end the process.
//   - Core dumps are off, and descriptors and threads are limited.
//
// Measures that the host does not support are skipped and listed in the Report. The caller decides whether a guest may
// run without them. The measures apply to every thread, including those that the Go runtime creates later, and can't be
// undone.
package confine
