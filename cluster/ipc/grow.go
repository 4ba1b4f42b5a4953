package ipc

// CapGrowDisks is in Hello.Capabilities if the process grows its disks as soon as an assignment has larger sizes.
const CapGrowDisks = "grow-disks"
