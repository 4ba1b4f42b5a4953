// Package virtio models virtio 1.2 devices on PCI: a NIC, a disk, a console, a balloon and an entropy source. It
// supports modern (non-transitional) drivers only, split virtqueues, and MSI-X or INTx.
//
// Source: Virtual I/O Device (VIRTIO) Version 1.2, OASIS Committee Specification 01. Section numbers refer to it.
//
// # Guarantees
//
// The device lock guards everything, including constructors. A disk's worker (package diskio) does file I/O without the
// lock and takes it for everything else. So a checkpoint that holds the lock sees consistent rings and state.
//
// Everything that a guest writes to rings, descriptors and registers is untrusted: each value is read once, validated,
// and then used. A malformed ring sets DEVICE_NEEDS_RESET (section 2.1.2) and stops the device until the driver resets
// it. No guest can make a device allocate more than a fixed bound, or hold the device lock for longer than one queue's
// worth of work.
//
// Writes to guest memory go through memory.RAM: first the data, then the used element, then the used index. Each is
// marked dirty after it has been written.
//
// A restored device starts nothing until Activate, which checks every queue and resends each queue's interrupt, because
// a notification or an interrupt may have been in flight at the checkpoint. Drivers tolerate a spurious interrupt.
package virtio
