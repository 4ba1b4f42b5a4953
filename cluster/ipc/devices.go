package ipc

// CapEmulatedDevices is in Hello.Capabilities if the process can hot plug SATA disks and e1000 NICs.
const EmulatesDevices = "sata-e1000"
