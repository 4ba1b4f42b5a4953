// Package lockstep is the primary's side of a protected guest. It holds the guest's output until the replica has the state that
// led to it, captures that state epoch by epoch, and sends it.
//
// The Engine drives the machine, the stream to the replica and the clock. The decisions are made in packages without I/O:
//
//	core     what may leave, whether the guest runs, what Raft is asked
//	epochs   when the vCPUs stop, to be captured or to stand still
//	outbox   which output leaves when, and in which order
//	links    which link between the hosts a stream takes
//	flows    whether a second copy that runs says the same
//	mode     whether the replica runs as such a copy: checkpoints, or lockstep
//
// Around them are parts with a narrow task each:
//
//	peer       the replica: the stream to it, and the epochs that it has not acknowledged
//	agreement  lockstep: frames leave that the replica's run has sent too
//	repairs    what one host can't read, and the other can; the scrubs that look for it (types in mend)
//	fill       copies the guest to a new replica while it runs
//	calls      connections to the peer, and probes of the links
//
// An epoch passes these threads:
//
//	vCPU thread   Transmit: hold the frame, ask for a pause   (device lock held)
//	              OnPause: capture, seal, hand over, go on    (device lock held)
//	sender        encode, write to the stream                 woken once an epoch
//	receiver      read the Ack, release the frames itself     woken once by the network
//	pulse         heartbeats, silence, own gap, interval, repeated questions
//	filler        during a synchronization: copy pages and disk blocks beside the guest
//
// One mutex guards the core and the queues. It is taken after the device lock, never before, and no I/O is done under it.
package lockstep
