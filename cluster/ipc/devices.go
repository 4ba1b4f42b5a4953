package ipc

// CapEmulatedDevices is in Hello.Capabilities if the process can hot plug SATA disks and e1000 NICs.
const CapEmulatedDevices = "sata-e1000"
