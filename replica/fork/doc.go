// Package fork gives another process a replica as of one committed epoch, while the replica goes on.
//
// The replica's process has the Origin. It keeps the old content of pages before they are overwritten, has a store.View of the disks, and answers reads over a socket.
// The other process has the Fork. It copies the guest's memory once, reads blocks of the disks as it needs them, and keeps what it writes to itself.
// It may also read the frames that the running guest has received and sent since (Traffic).
//
// Invariants. The socket is all that a fork has of the replica, and the only request is a read: it can change nothing there. Whoever applies an epoch
// or takes the guest over never waits for a fork. A fork reads the bytes of its epoch or gets an error, never anything else. What both sides keep is
// in memory, within a limit, beyond which only the view spills to a file. All of it ends with the processes.
//
// A guest without a replica is forked from a Copy of its memory, for which it stands still.
//
// A private mapping of the replica's memory would save the copy. But the fork would have to touch each page before the replica may overwrite it, and
// the guest's output would wait for the fork's process in each epoch.
package fork
