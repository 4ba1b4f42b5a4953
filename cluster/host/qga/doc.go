// Package qga connects to the unmodified QEMU guest agent. It provides the Unix socket that a data-plane process serves
// for the agent's channel, and the client that sends commands.
//
// # Guarantees
//
// Like any other output, the agent's output reaches the socket only when its epoch is committed. Nothing is replayed
// after a failover: a client's connection ends with the process that served it, and the next client begins by
// resynchronizing the channel.
//
// The agent is part of the guest, so its output is untrusted.
package qga
