package ipc

// GrowsDisks is among the orders that a process follows (Hello.Follows) if it makes its copy's disks larger as soon as an assignment says so.
const GrowsDisks = "grow-disks"
