// Package tcptest builds the frames of a TCP connection, to test how long the guest's ACKs are held.
package tcptest

import (
	"bytes"
	"encoding/binary"

	"github.com/pollux-ha/pollux/vmm/platform"
)

// TCP flags.
const (
	Fin, Syn, Push, Ack = 1, 2, 8, 16
)

const (
	ethernet = 14
	ipv4     = 20
	ipv6     = 40
)

// Segment returns a frame from the guest with a TCP segment. version is the IP version, 4 or 6. options and data are
// lengths in bytes.
func Segment(version int, flags byte, options, data int) []byte {
	be := binary.BigEndian
	header := 20 + options
	f := make([]byte, platform.FrameHeaderBytes, platform.FrameHeaderBytes+ethernet+ipv6+header+data)
	f = append(f, 0x52, 0x54, 0, 0, 0, 1, 0x52, 0x54, 0, 0, 0, 2)
	if version == 6 {
		f = be.AppendUint16(f, 0x86dd)
		f = append(f, 0x60, 0, 0, 0)
		f = be.AppendUint16(f, uint16(header+data))
		f = append(f, 6, 64)
		f = append(f, bytes.Repeat([]byte{0xfd}, 32)...)
	} else {
		f = be.AppendUint16(f, 0x0800)
		f = append(f, 0x45, 0)
		f = be.AppendUint16(f, uint16(ipv4+header+data))
		f = append(f, 0, 1, 0x40, 0, 64, 6, 0, 0, 10, 77, 0, 1, 10, 77, 0, 2)
	}
	tcp := len(f)
	f = append(f, make([]byte, header+data)...)
	f[tcp+12], f[tcp+13] = byte(header/4)<<4, flags
	for len(f) < platform.FrameHeaderBytes+60 {
		f = append(f, 0) // Ethernet padding, not payload
	}
	return f
}

// Conn is a TCP connection on which a client sends data and the guest acknowledges it.
type Conn struct{ seq uint32 }

// Send returns the client's next segment, with a payload of data bytes.
func (c *Conn) Send(data int) []byte {
	f := Segment(4, Push|Ack, 0, data)
	ip := f[platform.FrameHeaderBytes+ethernet:]
	from, to := bytes.Clone(ip[12:16]), bytes.Clone(ip[16:20])
	copy(ip[12:], to)
	copy(ip[16:], from)
	binary.BigEndian.PutUint32(ip[ipv4+4:], c.seq)
	c.seq += uint32(data)
	return f
}

// SendCoalesced is like Send, but returns several segments of 1,000 bytes each, coalesced into one frame.
func (c *Conn) SendCoalesced(segments int) []byte {
	f := c.Send(1000 * segments)
	binary.LittleEndian.PutUint16(f[4:], 1000)
	return f
}

// Acknowledgement returns the guest's ACK of all data sent so far.
func (c *Conn) Acknowledgement(window uint16) []byte {
	f := Segment(4, Ack, 0, 0)
	tcp := f[platform.FrameHeaderBytes+ethernet+ipv4:]
	binary.BigEndian.PutUint32(tcp[8:], c.seq)
	binary.BigEndian.PutUint16(tcp[14:], window)
	return f
}
