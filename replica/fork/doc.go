// Package fork gives another process a view of a replica as of one committed epoch, while replication continues.
//
// The replica's process has the Origin. It saves the old content of pages before they are overwritten, has a store.View
// of the disks, and answers reads over a socket. The other process has the Fork. It copies the guest's memory once,
// reads disk blocks on demand, and keeps its own writes private. It may also read the frames that the running guest has
// received and sent since (Traffic).
//
// It guarantees:
//   - A fork has only the socket, and the only request is a read, so it can change nothing in the replica.
//   - Neither applying an epoch nor a failover ever waits for a fork.
//   - A fork reads the bytes of its epoch or gets an error, never anything else.
//   - Both sides keep their data in memory, within a limit beyond which only the view spills to a file. Nothing
//     outlives the processes.
//
// A guest without a replica is forked from a Copy of its memory, for which it is paused. A site test boots forks from
// standby disks (forkwire.ServeDisks).
//
// A private mapping of the replica's memory would avoid the copy. But the fork would have to touch each page before the
// replica may overwrite it, so the guest's output would wait for the fork's process in each epoch.
package fork
