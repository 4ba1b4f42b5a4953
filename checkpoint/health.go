package checkpoint

import (
	"encoding/binary"
	"fmt"
	"time"
)

const kindHealth frameKind = 42

// Health is a probe from the primary, or a report from the replica. Unlike a Heartbeat, it implies nothing about
// epochs.
type Health struct {
	// Sequence numbers probes from 1, and the replica echoes it. It is 0 if the message is neither a probe nor an echo.
	Sequence uint64
	// TestDisk asks the replica for a test write.
	TestDisk bool
	Report   HealthReport
}

// HealthReport is the wire form of degradation.Report.
type HealthReport struct {
	CPU, Storage, Busy uint8
	Stalled, Avoid     bool
	DiskTest           time.Duration
}

func (*Health) kind() frameKind { return kindHealth }

func appendHealth(b []byte, m *Health) []byte {
	r := m.Report
	b = binary.LittleEndian.AppendUint64(b, m.Sequence)
	b = append(b, boolByte(m.TestDisk), r.CPU, r.Storage, r.Busy, boolByte(r.Stalled), boolByte(r.Avoid))
	return binary.LittleEndian.AppendUint64(b, uint64(r.DiskTest))
}

func parseHealth(c *cursor) (Message, error) {
	m := &Health{Sequence: c.u64(), TestDisk: c.u8() != 0}
	m.Report = HealthReport{CPU: c.u8(), Storage: c.u8(), Busy: c.u8(), Stalled: c.u8() != 0, Avoid: c.u8() != 0, DiskTest: time.Duration(c.u64())}
	if m.Report.DiskTest < 0 {
		return nil, fmt.Errorf("%w: a health report with a negative duration", ErrCorrupt)
	}
	return m, c.end("health")
}
