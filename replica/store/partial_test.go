package store

import (
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/cbt"
)

func TestWriteDuringARepair(t *testing.T) {
	for at, want := range map[int64][]cbt.Kind{cbt.BlockBytes: {cbt.Lost}, badAt: nil} {
		p := newStorePair(t)
		p.scrub()
		p.a.rot()
		p.b.s.Connect(func(m checkpoint.Message) { p.a.write(at, sectorBytes); p.a.s.Receive(m) }, nil)
		p.a.s.Verify(0, badAt)
		p.expect(p.a, false, want...)
		p.a.write(badAt, sectorBytes)
		p.expect(p.a, false)
	}
}

func TestDamageOutlastsAPartialWrite(t *testing.T) {
	p := newStorePair(t)
	p.scrub()
	p.a.rot()
	p.b.rot()
	p.scrub()
	for at := int64(2*cbt.BlockBytes - sectorBytes); at >= cbt.BlockBytes; at -= sectorBytes {
		if at == badAt {
			p.a.restart(func() {})
			p.connect()
			p.scrub()
			p.expect(p.a, false, cbt.Lost)
			p.expect(p.b, false, cbt.Lost)
		}
		p.a.write(at, sectorBytes)
		p.b.write(at, sectorBytes)
	}
	p.expect(p.a, false)
	p.expect(p.b, false)
}

func TestDamageOutlastsItsChecksum(t *testing.T) {
	p := newStorePair(t)
	p.scrub()
	p.a.rot()
	p.b.rot()
	p.scrub()
	p.a.disk().tracker.Disable()
	p.scrub()
	p.expect(p.a, false, cbt.Lost)
}
