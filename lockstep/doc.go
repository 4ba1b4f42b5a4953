// Package lockstep is the primary's side of replication, in checkpoint, lockstep and mirror mode. It captures the
// guest's state epoch by epoch, sends it to the replica, and holds the guest's output meanwhile.
//
// It guarantees output commit: while a replica may take over, no output leaves before that replica has acknowledged the
// epoch that produced it or, in lockstep mode, has produced the same output. Package primaryfsm lists the invariants.
//
// Engine drives the machine, the stream to the replica and the timers. The decisions are made in packages without I/O:
//
//	primaryfsm  what output may leave, whether the guest runs, what to propose to Raft
//	epochs      when the vCPUs pause, for a capture or to wait
//	outbox      which output leaves when, and in which order
//	multipath   which link between the hosts a stream uses
//	netcompare  whether a second running copy of the guest sends the same output
//	governor    whether the replica runs such a copy: checkpoints or lockstep
//
// The Engine's other components are:
//
//	peer         the stream to the replica, and the unacknowledged epochs
//	agreement    lockstep: releases frames that the replica's copy has also sent
//	repairs      replaces data that one host can't read with the other's, and scrubs for it (types in package repair)
//	initialsync  copies the running guest to a new replica
//	dialer       opens connections to the peer, and probes the links
//
// These threads and goroutines work on an epoch:
//
//	vCPU thread  Transmit: hold the frame, request a pause  (device lock held)
//	             OnPause: capture, seal, queue, resume      (device lock held)
//	sender       encode, write to the stream                (woken once per epoch)
//	receiver     read the Ack, emit the released frames     (woken once, by the network)
//	tickLoop     periodic work: heartbeats, timeouts, stall detection, epoch length, proposal retries
//	sync         during a sync, copy pages and disk blocks while the guest runs
//
// One mutex, Engine.mu ("e.mu" in comments), guards the state machine and the queues. It is taken after the device
// lock, never before, and no I/O is done under it.
package lockstep
